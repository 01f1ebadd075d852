"""Creates certificates: a head's CA, its certificate, and its signatures of other heads' CAs.

All keys are EC P-256, which every version of OpenSSL and Go supports.
"""

import ipaddress
from collections.abc import Iterable
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.types import CertificatePublicKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID
from msgspec import Struct

from agent.tls.peer_authentication import HEAD_URN

CA_VALIDITY = datetime(2000, 1, 1, tzinfo=UTC), datetime(9999, 12, 31, tzinfo=UTC)
"""A CA never expires. So neither a wrong clock nor an anniversary can break a cluster."""
CERTIFICATE_LIFETIME = timedelta(days=365)
NOT_BEFORE_MARGIN = timedelta(days=30)
"""notBefore is this far in the past, so that heads with a slow clock accept the certificate."""


class CertificateAndKey(Struct, frozen=True):
    """A certificate with its private key."""

    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey

    def pem(self) -> bytes:
        """Return the key and then the certificate as one PEM text. Secret."""
        key = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        return key + self.certificate.public_bytes(Encoding.PEM)

    @property
    def certificate_pem(self) -> str:
        """The certificate without the key."""
        return self.certificate.public_bytes(Encoding.PEM).decode("ascii")


class CertificateSubject(Struct, frozen=True):
    """The head of a certificate: its uid, DNS names and IP addresses."""

    uid: str
    dns_names: tuple[str, ...]
    addresses: tuple[str, ...]

    def alternative_names(self) -> list[x509.GeneralName]:
        """Return the subject alternative names for the certificate."""
        names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(HEAD_URN + self.uid)]
        addresses = [ipaddress.ip_address(address) for address in self.addresses]
        for name in self.dns_names:
            try:  # Clients compare an address, such as a floating one in `[api] names`, only with IP entries.
                addresses.append(ipaddress.ip_address(name))
            except ValueError:
                names.append(x509.DNSName(name))
        return [*names, *map(x509.IPAddress, dict.fromkeys(addresses))]


def make_ca(uid: str) -> CertificateAndKey:
    """Create a CA for the head with that uid. Its name includes a hash of its key, so each CA has another name."""
    key = ec.generate_private_key(ec.SECP256R1())
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = f"clusterware head {uid} {identifier.digest.hex()[:8]}"
    subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
    return CertificateAndKey(_ca_certificate(subject, key.public_key(), subject, key, path_length=1), key)


def sign_ca(ca: CertificateAndKey, other: x509.Certificate, serial_number: int | None = None) -> x509.Certificate:
    """Sign the name and key of another CA: a cross-certificate (RFC 5280, 3.2).

    Who trusts this CA then also trusts the certificates of the other one. With path length 0, the other CA cannot sign
    further CAs. Without `serial_number`, the certificate gets a random one.
    """
    key = other.public_key()
    return _ca_certificate(other.subject, key, ca.certificate.subject, ca.key, 0, serial_number)


def peer_trust_pem(ca: CertificateAndKey) -> str:
    """Return the certificates that this head's etcd trusts for other members, its CA first.

    A CA with path length 0, as the first release made it, would invalidate every signature of another head's CA. So a
    second certificate of its name and key follows it.
    """
    own = ca.certificate
    if own.extensions.get_extension_for_class(x509.BasicConstraints).value.path_length != 0:
        return ca.certificate_pem
    signing = _ca_certificate(own.subject, own.public_key(), own.subject, ca.key, path_length=1)
    return ca.certificate_pem + signing.public_bytes(Encoding.PEM).decode("ascii")


def make_crl(ca: CertificateAndKey, serial_numbers: Iterable[int]) -> x509.CertificateRevocationList:
    """Return the revocation list with these serial numbers."""
    begins, ends = CA_VALIDITY
    builder = x509.CertificateRevocationListBuilder(ca.certificate.subject, begins, ends)
    for serial_number in serial_numbers:
        builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(serial_number, begins).build())
    return builder.sign(ca.key, hashes.SHA256())


def issue_certificate(
    ca: CertificateAndKey, key: CertificatePublicKeyTypes, head: CertificateSubject, now: datetime
) -> x509.Certificate:
    """Issue a head's certificate for `key`, valid for a year.

    It has no common name, because an etcd with authentication refuses such client certificates.
    """
    subject = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "clusterware head"),
            x509.NameAttribute(NameOID.SERIAL_NUMBER, head.uid),
        ]
    )
    issuer_id = ca.certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    return (
        _builder(subject, ca.certificate.subject, key, now - NOT_BEFORE_MARGIN, now + CERTIFICATE_LIFETIME)
        .serial_number(x509.random_serial_number())
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_key_usage(ca=False), critical=True)
        .add_extension(
            x509.ExtendedKeyUsage([ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]), critical=False
        )
        .add_extension(x509.SubjectAlternativeName(head.alternative_names()), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(issuer_id), critical=False)
        .sign(ca.key, hashes.SHA256())
    )


def _ca_certificate(
    subject: x509.Name,
    key: CertificatePublicKeyTypes,
    issuer: x509.Name,
    issuer_key: ec.EllipticCurvePrivateKey,
    path_length: int,
    serial_number: int | None = None,
) -> x509.Certificate:
    authority = x509.AuthorityKeyIdentifier.from_issuer_public_key(issuer_key.public_key())
    return (
        _builder(subject, issuer, key, *CA_VALIDITY)
        .serial_number(serial_number or x509.random_serial_number())
        .add_extension(x509.BasicConstraints(ca=True, path_length=path_length), critical=True)
        .add_extension(_key_usage(ca=True), critical=True)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
        .add_extension(authority, critical=False)
        .sign(issuer_key, hashes.SHA256())
    )


def _builder(
    subject: x509.Name, issuer: x509.Name, key: CertificatePublicKeyTypes, begins: datetime, ends: datetime
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .not_valid_before(begins)
        .not_valid_after(ends)
    )


def _key_usage(*, ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not ca,
        key_cert_sign=ca,
        crl_sign=ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )
