"""The names of this head's key files. Reads a private key and its certificate from one file."""

from pathlib import Path

import structlog
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from agent.base.errors import Unavailable
from agent.base.text.advice import Message
from agent.tls.ca_certificates import CERTIFICATE_ERRORS, load_certificate
from agent.tls.certificate_authority import CertificateAndKey

CA_KEY_FILE, CA_FILE, HEAD_CERTIFICATE_FILE = "ca.key", "ca.pem", "head.pem"
"""In the state directory: this head's CA with its key, the CA's certificate alone, and the head's certificate with its
key."""
CLIENT_CA_FILE = "client-ca.pem"
"""This head's CA with path length 0, for etcd's client port. No signature of another head's CA leads to it."""
SIGNATURES_DIRECTORY = "issued"

log = structlog.get_logger()


def read_key_file(path: Path) -> CertificateAndKey | None:
    """Return the key and the certificate, or None if there is no file. Raises Unavailable."""
    try:
        raw = path.read_bytes()
        if path.stat().st_mode & 0o077:
            path.chmod(0o600)
            log.warning("Private key was readable by others: its mode is 0600 now", file=str(path))
    except FileNotFoundError:
        return None
    except OSError as err:
        raise Unavailable(Message(t"cannot read {path}: {err.strerror}")) from err
    try:
        key = load_pem_private_key(raw, password=None)
        certificate = load_certificate(raw)
        certificate_key = certificate.public_key()
    except CERTIFICATE_ERRORS as err:
        raise damaged_file_error(path, "it has no valid private key and certificate") from err
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise damaged_file_error(path, "its key is not an elliptic-curve key")
    if key.public_key() != certificate_key:
        raise damaged_file_error(path, "its certificate is not that of its private key")
    return CertificateAndKey(certificate, key)


def damaged_file_error(path: Path, reason: str) -> Unavailable:
    """Return the error for a file that cannot be used."""
    return Unavailable(
        Message(
            t"cannot use {path}: {reason}. Restore it from a backup. Or remove it: the next start creates a new "
            t"one, and the head may have to join its cluster again"
        )
    )
