"""Validation of the keys and CA certificates in a head's record."""

import base64
import hashlib

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.serialization import load_ssh_public_key

from agent.base.text.forms import strip_text
from agent.tls.ca_certificates import CERTIFICATE_ERRORS

_SSH_KEY_TYPES = ("ssh-ed25519", "ssh-rsa", "ecdsa-sha2-nistp256", "ecdsa-sha2-nistp384", "ecdsa-sha2-nistp521")
_REFUSED_KEY_TYPES = {
    "ssh-dss": "is a DSA key, which is not secure",
    "sk-ssh-ed25519@openssh.com": "is a key on a security token, which cannot sign without a person",
    "sk-ecdsa-sha2-nistp256@openssh.com": "is a key on a security token, which cannot sign without a person",
}
_MIN_RSA_BITS = 2048


def check_ssh_public(text: str) -> str:
    """Return an OpenSSH public key without surrounding space. Raises ValueError if it cannot verify tokens."""
    line = strip_text(text).replace("\t", " ")
    words = line.split()
    if "\n" in line or "\r" in line or not line.isprintable():
        raise ValueError("must be one line, as in ssh_host_ed25519_key.pub")
    kind = words[0] if words else ""
    if kind in _REFUSED_KEY_TYPES:
        raise ValueError(f"{_REFUSED_KEY_TYPES[kind]}: use ed25519, RSA or ECDSA")
    if kind not in _SSH_KEY_TYPES or len(words) < 2:
        raise ValueError(f"must be an OpenSSH public key: a type ({', '.join(_SSH_KEY_TYPES)}), then the key in base64")
    try:
        key = load_ssh_public_key(" ".join(words[:2]).encode())
    except (ValueError, UnsupportedAlgorithm) as err:
        raise ValueError(f"is not a readable {kind} key") from err
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < _MIN_RSA_BITS:
        raise ValueError(f"is an RSA key of {key.key_size} bits: at least {_MIN_RSA_BITS} are needed")
    return line


def ssh_fingerprint(ssh_public: str) -> str:
    """Return the fingerprint of a public key, as `ssh-keygen -l` prints it."""
    try:
        raw = base64.b64decode(ssh_public.split()[1], validate=True)
    except IndexError, ValueError:
        return "unreadable"
    return "SHA256:" + base64.b64encode(hashlib.sha256(raw).digest()).decode().rstrip("=")


def check_ca_pem(text: str) -> str:
    """Return PEM certificates without surrounding space. Raises ValueError unless each belongs to a CA."""
    text = strip_text(text)
    if not text.isascii() or "PRIVATE KEY" in text:
        raise ValueError("must be PEM certificates and nothing else. A private key never belongs in a record")
    try:
        found = x509.load_pem_x509_certificates(text.encode())
        constraints = [one.extensions.get_extension_for_class(x509.BasicConstraints).value for one in found]
        for certificate in found:
            _ = certificate.public_key(), certificate.subject  # The library parses these at their first use.
    except x509.ExtensionNotFound as err:
        raise ValueError("holds a certificate without basic constraints, so it is not a CA's") from err
    except ValueError as err:
        raise ValueError("must be one or more certificates in PEM, and well-formed") from err
    except CERTIFICATE_ERRORS as err:
        raise ValueError("holds a certificate that cannot be used") from err
    for certificate, constraint in zip(found, constraints, strict=True):
        if not constraint.ca:
            raise ValueError(f"holds a certificate that is not a CA's ({certificate.subject.rfc4514_string()})")
    return text + "\n"
