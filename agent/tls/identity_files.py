"""The files with this head's CA and certificate."""

import contextlib
import ipaddress
import shutil
from collections.abc import Callable
from datetime import datetime, timedelta
from pathlib import Path

import structlog
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding
from msgspec import Struct

from agent.base.disks.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, Worded, command, ctl
from agent.config.auto_file import mark_foreign_backup
from agent.config.saved_uid import UID_FILE, saved_uid
from agent.tls.ca_certificates import CERTIFICATE_ERRORS, load_certificate
from agent.tls.certificate_authority import (
    CertificateAndKey,
    CertificateSubject,
    issue_certificate,
    make_ca,
    peer_trust_pem,
    sign_ca,
)
from agent.tls.identity import INTERNAL_DOMAIN, HeadIdentity, agent_url, select_address
from agent.tls.key_files import (
    CA_FILE,
    CA_KEY_FILE,
    CLIENT_CA_FILE,
    HEAD_CERTIFICATE_FILE,
    SIGNATURES_DIRECTORY,
    damaged_file_error,
    read_key_file,
)
from agent.tls.peer_authentication import HEAD_URN
from agent.tls.peer_certificate import alternative_names, can_issue, fingerprint, is_issued_by, key_sha256

log = structlog.get_logger()

RENEW_BEFORE = timedelta(days=30)
"""A certificate is renewed this long before it expires."""
_REACHED_ADDRESS_FILE = "address"


class HeadAddresses(Struct, frozen=True):
    """This head's DNS names, its IP addresses (the best first), and the addresses of its listeners."""

    dns_names: tuple[str, ...]
    addresses: tuple[str, ...]
    listen_addresses: tuple[str, ...]
    url: str = ""
    """The agent's URL if the configuration sets it."""
    allowed_addresses: tuple[str, ...] | None = None
    """The addresses that other heads may use (`heads.network`, `api.url`, `api.listen`). None: any."""
    expiring_addresses: frozenset[str] = frozenset()
    network: str = ""
    """The value of `[heads] network`, if this head needs an address in it."""


class IdentityFiles:
    """The files in the state directory.

    A key and its certificate are in one file. So after a crash both are old or both are new.
    `ca.pem` has the CA's certificate without its key, for etcd and for people.
    """

    def __init__(
        self, directory: Path, uid: str, head_addresses: Callable[[], HeadAddresses], uid_origin: str = ""
    ) -> None:
        self._directory = directory
        self._head_file = directory / HEAD_CERTIFICATE_FILE
        self._uid = uid
        self._uid_origin = uid_origin
        self._head_addresses = head_addresses
        self._abandoned_address: str | None = None
        """The lost address from which this head has moved since the agent started."""

    def load_or_issue(self, now: datetime) -> HeadIdentity:
        """Return this head's identity. Creates or renews the files if necessary.

        Raises Unavailable if the files are damaged, belong to another head, or cannot be read or written. Blocks.
        """
        ca, head, reachable = self._load_or_make_ca(), read_key_file(self._head_file), self._head_addresses()
        reached = self._read_reached_address()
        former = [address for address in (reached, _first_address(head)) if address]
        main = select_address(reachable.addresses, reachable.allowed_addresses, former, reachable.expiring_addresses)
        addresses = tuple(sorted(reachable.addresses, key=lambda address: address != main))
        subject = CertificateSubject(self._uid, (f"{self._uid}.{INTERNAL_DOMAIN}", *reachable.dns_names), addresses)
        if head is None:
            head = self._issue(ca, ec.generate_private_key(ec.SECP256R1()), subject, now, "there is none")
        else:
            self._check_owner(head.certificate)
            if reason := _reissue_reason(head.certificate, ca, subject, now):
                head = self._issue(ca, head.key, subject, now, reason)
        if (former_uid := saved_uid(self._directory)) != self._uid:
            with contextlib.suppress(Unavailable):  # The disk is full.
                if not former_uid:  # First, because the backup counts once there is a uid.
                    mark_foreign_backup(self._directory)
                write_atomically(self._directory / UID_FILE, f"{self._uid}\n".encode())
        allowed = addresses if reachable.allowed_addresses is None else reachable.allowed_addresses
        abandoned = self._abandoned_address
        return HeadIdentity(
            uid=self._uid,
            ca_pem=ca.certificate_pem,
            key_sha256=key_sha256(head.certificate),
            fingerprint=fingerprint(head.certificate),
            certificate_path=self._head_file,
            addresses=addresses,
            address=main,
            url=reachable.url or (agent_url(reachable.listen_addresses, (main,)) if main else None),
            expires_at=head.certificate.not_valid_after_utc,
            lost_address=None if reached in addresses else reached,
            returned_address=abandoned if abandoned != main and abandoned in set(allowed) & set(addresses) else None,
            unmatched_network="" if main else reachable.network,
        )

    def save_reached_address(self, address: str) -> None:
        """Remember that another head has reached this one at this address. Raises Unavailable. Blocks."""
        before = self._read_reached_address()
        write_atomically(self._directory / _REACHED_ADDRESS_FILE, f"{address}\n".encode())
        # A new address and a card that comes up late look the same here, so the head moves and tells the way back.
        if before and before != address and before not in self._head_addresses().addresses:
            self._abandoned_address = before
            todo = Message(t"if that is a mistake, bring {before} up, then {advise_address(before)}")
            log.warning("Head address changed", before=before, address=address, todo=Worded(todo))

    def _read_reached_address(self) -> str | None:
        try:
            return str(ipaddress.ip_address((self._directory / _REACHED_ADDRESS_FILE).read_text("ascii").strip()))
        except OSError, ValueError:
            return None

    def _load_or_make_ca(self) -> CertificateAndKey:
        ca = read_key_file(self._directory / CA_KEY_FILE)
        if ca is None:
            ca = make_ca(self._uid)
            shutil.rmtree(self._directory / SIGNATURES_DIRECTORY, ignore_errors=True)  # A lost CA made them.
            write_atomically(self._directory / CA_KEY_FILE, ca.pem())
            log.info("Head CA created", file=str(self._directory / CA_KEY_FILE))
        elif not can_issue(ca.certificate):
            raise damaged_file_error(self._directory / CA_KEY_FILE, "its certificate is not that of a CA")
        public, for_clients = self._directory / CA_FILE, self._directory / CLIENT_CA_FILE
        with contextlib.suppress(OSError, *CERTIFICATE_ERRORS):
            load_certificate(for_clients.read_bytes())
            if public.read_bytes().startswith(ca.certificate_pem.encode()):
                return ca
        write_atomically(for_clients, sign_ca(ca, ca.certificate).public_bytes(Encoding.PEM))
        write_atomically(public, peer_trust_pem(ca).encode())
        return ca

    def _check_owner(self, certificate: x509.Certificate) -> None:
        uris = alternative_names(certificate).get_values_for_type(x509.UniformResourceIdentifier)
        owner = uris[0] if uris else "no head"
        if owner != HEAD_URN + self._uid:
            raise Unavailable(
                f"{self._head_file} is the certificate of {owner}, and this head is {self._uid}{self._uid_origin}. "
                "If this machine is a copy of that head, remove all files in the state directory, and restart the "
                "agent. If the uid of this head was changed, change it back"
            )

    def _issue(
        self,
        ca: CertificateAndKey,
        key: ec.EllipticCurvePrivateKey,
        subject: CertificateSubject,
        now: datetime,
        reason: str,
    ) -> CertificateAndKey:
        """Issue a new certificate for the same key, because this head's record has a hash of the key."""
        head = CertificateAndKey(issue_certificate(ca, key.public_key(), subject, now), key)
        write_atomically(self._head_file, head.pem())
        log.info("Head certificate issued", reason=reason, until=head.certificate.not_valid_after_utc.isoformat())
        return head


def advise_address(address: str) -> Message:
    """Return how to make a head use one of its addresses."""
    return Message(t"set {as_network(address)} in [heads] network, and run `{ctl('setup', root=True)}`")


def advise_unmatched_network() -> Message:
    """Return what to do if `[heads] network` matches no address."""
    return Message(
        t"compare it with `{command('ip', 'address')}`. Bring the interface up, or correct the value and run "
        t"`{ctl('setup', root=True)}`"
    )


def as_network(address: str) -> str:
    """Return the value of `[heads] network` that selects one address. The key needs a prefix length."""
    return str(ipaddress.ip_network(address))


def _first_address(head: CertificateAndKey | None) -> str | None:
    addresses = alternative_names(head.certificate).get_values_for_type(x509.IPAddress) if head else []
    return str(addresses[0]) if addresses else None


def _reissue_reason(
    certificate: x509.Certificate, ca: CertificateAndKey, subject: CertificateSubject, now: datetime
) -> str | None:
    if not is_issued_by(certificate, ca.certificate):
        return "the CA changed"
    if list(alternative_names(certificate)) != subject.alternative_names():
        return "this head's names or addresses changed"
    if now < certificate.not_valid_before_utc:
        return "it is not valid yet"
    if certificate.not_valid_after_utc - now < RENEW_BEFORE:
        return "it expires soon"
    return None
