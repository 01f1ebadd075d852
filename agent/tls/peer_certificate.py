"""Reads the certificates that peers present."""

import hashlib
from collections.abc import Sequence
from datetime import datetime
from functools import lru_cache

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from msgspec import Struct

from agent.tls.ca_certificates import CERTIFICATE_ERRORS, is_ca, parse_cas

_CACHE_SIZE = 32
"""Each request between heads has a new connection, with one of few certificates. The keys are their whole contents."""


class ValidityPeriod(Struct, frozen=True):
    """A period in which a certificate and its CA are both valid."""

    begins: datetime
    ends: datetime

    def contains(self, now: datetime) -> bool:
        """Return whether `now` is in the period."""
        return self.begins <= now <= self.ends


def key_sha256(certificate: x509.Certificate) -> str:
    """Return the SHA-256, in hex, of the certificate's DER SubjectPublicKeyInfo."""
    spki = certificate.public_key().public_bytes(Encoding.DER, PublicFormat.SubjectPublicKeyInfo)
    return hashlib.sha256(spki).hexdigest()


def fingerprint(certificate: x509.Certificate) -> str:
    """Return the SHA-256, in hex, of the DER certificate."""
    return certificate.fingerprint(hashes.SHA256()).hex()


def alternative_names(certificate: x509.Certificate) -> x509.GeneralNames:
    """Return the subject alternative names. Empty if the certificate has none."""
    try:
        return x509.GeneralNames(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)
    except x509.ExtensionNotFound:
        return x509.GeneralNames([])


def can_issue(certificate: x509.Certificate) -> bool:
    """Return whether `issue_certificate` can use this certificate as its CA."""
    try:
        certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
        return is_ca(certificate)
    except (*CERTIFICATE_ERRORS, x509.ExtensionNotFound):
        return False


def is_issued_by(certificate: x509.Certificate, ca: x509.Certificate) -> bool:
    """Return whether this CA issued the certificate directly."""
    try:
        certificate.verify_directly_issued_by(ca)
    except (*CERTIFICATE_ERRORS, InvalidSignature):
        return False
    return True


class PeerCertificate:
    """The certificate of a peer."""

    def __init__(self, certificate: x509.Certificate) -> None:
        self._der = certificate.public_bytes(Encoding.DER)  # Smaller than the parsed form.
        self.uris: Sequence[str] = alternative_names(certificate).get_values_for_type(x509.UniformResourceIdentifier)
        self.key_sha256 = key_sha256(certificate)
        self.expires_at = certificate.not_valid_after_utc

    @staticmethod
    @lru_cache(_CACHE_SIZE)
    def from_der(der: bytes) -> PeerCertificate | None:
        """Parse a DER certificate. None if it is invalid, although TLS accepted it."""
        try:
            return PeerCertificate(x509.load_der_x509_certificate(der))
        except CERTIFICATE_ERRORS:
            return None

    def validity_periods(self, ca_pem: str) -> Sequence[ValidityPeriod]:
        """Return one period for each CA of `ca_pem` that issued the certificate directly."""
        return _find_validity_periods(self._der, ca_pem)


@lru_cache(_CACHE_SIZE)
def _find_validity_periods(der: bytes, ca_pem: str) -> tuple[ValidityPeriod, ...]:
    own = x509.load_der_x509_certificate(der)
    return tuple(
        ValidityPeriod(
            max(own.not_valid_before_utc, ca.not_valid_before_utc),
            min(own.not_valid_after_utc, ca.not_valid_after_utc),
        )
        for ca in parse_cas(ca_pem)
        if is_issued_by(own, ca)
    )
