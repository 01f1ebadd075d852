"""Reads the certificates that peers present, and the CAs in the heads' records."""

from __future__ import annotations

import contextlib
import hashlib
import re
from collections.abc import Iterable, Sequence
from typing import Self

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from agent.heads.peer_authentication import ValidityPeriod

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


def key_sha256(certificate: x509.Certificate) -> str:
    """Return the SHA-256, in hex, of the certificate's DER SubjectPublicKeyInfo."""
    spki = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(spki).hexdigest()


def fingerprint(certificate: x509.Certificate) -> str:
    """Return the SHA-256, in hex, of the DER certificate."""
    return certificate.fingerprint(hashes.SHA256()).hex()


def alternative_names(certificate: x509.Certificate) -> x509.SubjectAlternativeName:
    """Return the subject alternative names. Empty if the certificate has none."""
    try:
        return certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return x509.SubjectAlternativeName([])


def can_issue(certificate: x509.Certificate) -> bool:
    """Return whether `issue_certificate` can use this certificate as its CA."""
    try:
        certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
        return _is_ca(certificate)
    except (*CERTIFICATE_ERRORS, x509.ExtensionNotFound):
        return False


def parse_cas(ca_pem: str) -> list[x509.Certificate]:
    """Return the CA certificates in a PEM text. Skips invalid certificates and those that are not of a CA."""
    cas = []
    for block in _PEM.findall(ca_pem):
        try:
            certificate = x509.load_pem_x509_certificate(block.encode())
            if _is_ca(certificate):
                cas.append(certificate)
        except CERTIFICATE_ERRORS:
            continue
    return cas


def select_trusted_cas(ca_pems: Iterable[tuple[str, str]]) -> frozenset[str]:
    """Return each CA in these pairs of uid and `ca_pem` as PEM, except those with the name of another head's own CA.

    OpenSSL tries only one CA of a name, so a second CA can hide the right one. A head's own CA has the head's uid in
    its name. OpenSSL ignores case and repeated spaces in names.
    """
    cas = []
    for uid, ca_pem in ca_pems:
        for ca in parse_cas(ca_pem):
            with contextlib.suppress(*CERTIFICATE_ERRORS):
                cas.append((uid, tuple(" ".join(str(part.value) for part in ca.subject).lower().split()), ca))
    owners = {name: uid for uid, name, _ in cas if uid in name}
    return frozenset(ca.public_bytes(Encoding.PEM).decode() for uid, name, ca in cas if owners.get(name, uid) == uid)


def is_issued_by(certificate: x509.Certificate, ca: x509.Certificate) -> bool:
    """Return whether this CA issued the certificate directly."""
    try:
        certificate.verify_directly_issued_by(ca)
    except (*CERTIFICATE_ERRORS, InvalidSignature):
        return False
    return True


def _is_ca(certificate: x509.Certificate) -> bool:
    try:
        constraints = certificate.extensions.get_extension_for_class(x509.BasicConstraints).value
    except x509.ExtensionNotFound:
        return False
    try:
        usage = certificate.extensions.get_extension_for_class(x509.KeyUsage).value
    except x509.ExtensionNotFound:
        return constraints.ca
    return constraints.ca and usage.key_cert_sign


class PeerCertificate:
    """The certificate of a peer, as `HeadCertificate` describes it."""

    def __init__(self, certificate: x509.Certificate) -> None:
        self._der = certificate.public_bytes(Encoding.DER)  # Smaller than the parsed form.
        self.uris: Sequence[str] = alternative_names(certificate).get_values_for_type(x509.UniformResourceIdentifier)
        self.key_sha256 = key_sha256(certificate)
        self.expires_at = certificate.not_valid_after_utc

    @classmethod
    def from_der(cls, der: bytes) -> Self | None:
        """Parse a DER certificate. None if it is invalid, although TLS accepted it."""
        try:
            return cls(x509.load_der_x509_certificate(der))
        except CERTIFICATE_ERRORS:
            return None

    def validity_periods(self, ca_pem: str) -> Sequence[ValidityPeriod]:
        """Return one period for each CA of `ca_pem` that issued the certificate directly."""
        own = x509.load_der_x509_certificate(self._der)
        return tuple(
            ValidityPeriod(
                max(own.not_valid_before_utc, ca.not_valid_before_utc),
                min(own.not_valid_after_utc, ca.not_valid_after_utc),
            )
            for ca in parse_cas(ca_pem)
            if is_issued_by(own, ca)
        )
