"""Reads the CAs in the heads' records, and selects those that TLS may trust."""

import re
from collections.abc import Iterable, Sequence

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import Encoding

CERTIFICATE_ERRORS = (
    ValueError,
    TypeError,
    UnsupportedAlgorithm,
    x509.DuplicateExtension,
    x509.InvalidVersion,
    x509.UnsupportedGeneralNameType,
)
"""The exceptions of the cryptography library for invalid certificates and keys."""
_PEM = re.compile(r"-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", re.DOTALL)
_PEM_WITH_NEWLINE = re.compile(rf"{_PEM.pattern}(?:\r?\n)?", re.DOTALL)


def load_certificate(pem: bytes) -> x509.Certificate:
    """Return the first certificate in a PEM text. Raises one of CERTIFICATE_ERRORS, and no later use of it does."""
    certificate = x509.load_pem_x509_certificate(pem)
    _ = certificate.subject, certificate.extensions  # The library parses these at their first use.
    return certificate


def parse_cas(ca_pem: str) -> list[x509.Certificate]:
    """Return the CA certificates in a PEM text. Skips invalid certificates and those that are not of a CA."""
    cas = []
    for block in _PEM.findall(ca_pem):
        try:
            certificate = load_certificate(block.encode())
            if is_ca(certificate):
                cas.append(certificate)
        except CERTIFICATE_ERRORS:
            continue
    return cas


def remove_cas(ca_pem: str, cas: Sequence[x509.Certificate]) -> str:
    """Return a PEM text without these CAs. The rest stays byte for byte, such as a site's CAs and comments."""
    return _PEM_WITH_NEWLINE.sub(lambda block: "" if any(ca in cas for ca in parse_cas(block[0])) else block[0], ca_pem)


def prepend_cas(ca_pem: str, cas: Sequence[x509.Certificate]) -> str:
    """Return a PEM text that begins with these CAs, and has each of them once."""
    return "".join(ca.public_bytes(Encoding.PEM).decode() for ca in cas) + remove_cas(ca_pem, cas)


def select_trusted_cas(ca_pems: Iterable[tuple[str, str]]) -> frozenset[str]:
    """Return each CA in these pairs of uid and `ca_pem` as PEM, except those with the name of another head's own CA.

    OpenSSL tries only one CA of a name, so a second CA can hide the right one. A head's own CA has the head's uid in
    its name. OpenSSL ignores case and repeated spaces in names.
    """
    cas = []
    for uid, ca_pem in ca_pems:
        for ca in parse_cas(ca_pem):
            cas.append((uid, tuple(" ".join(str(part.value) for part in ca.subject).lower().split()), ca))
    owners = {name: uid for uid, name, _ in cas if uid in name}
    return frozenset(ca.public_bytes(Encoding.PEM).decode() for uid, name, ca in cas if owners.get(name, uid) == uid)


def is_rotating(ca_pem: str) -> bool:
    """Return whether a head's record has two CAs that agents made. CAs of the site do not count."""
    return sum(ca.subject.rfc4514_string().startswith("CN=clusterware ") for ca in parse_cas(ca_pem)) > 1


def is_ca(certificate: x509.Certificate) -> bool:
    """Return whether the certificate may sign other certificates."""
    try:
        constraints = certificate.extensions.get_extension_for_class(x509.BasicConstraints).value
    except x509.ExtensionNotFound:
        return False
    try:
        usage = certificate.extensions.get_extension_for_class(x509.KeyUsage).value
    except x509.ExtensionNotFound:
        return constraints.ca
    return constraints.ca and usage.key_cert_sign
