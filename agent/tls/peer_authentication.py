"""Authentication of other heads. Pure functions over one list of members.

TLS accepts a certificate from any CA in any head's record. So each request is checked again here: the CA must be in the
record of the head that the certificate names.
"""

import ipaddress
import re
from collections.abc import Collection, Sequence
from datetime import datetime

from msgspec import Struct

from agent.base.errors import Forbidden
from agent.base.text import advice
from agent.base.text.advice import Command, Message, Text, command
from agent.base.text.forms import UID_PATTERN
from agent.tls.cluster_members import ClusterMembers, Head
from agent.tls.peer_certificate import PeerCertificate, ValidityPeriod

HEAD_URN = "urn:clusterware:head:"
"""The prefix of the URI in a head's certificate. The head's uid follows."""

_UID = re.compile(UID_PATTERN)
_CERTIFICATE_PATH = "/var/lib/clusterware-head-agent/head.pem"
"""Where a head has its certificate and key by default."""


class TlsPeer(Struct, frozen=True):
    """The other end of a TCP connection. No field comes from an HTTP header."""

    address: str
    local_address: str
    """The address of this end. A peer with the same address is this head itself."""
    certificate: PeerCertificate | None = None
    has_unreadable_certificate: bool = False
    """TLS accepted a certificate that this agent cannot parse."""


class AuthenticatedPeer(Struct, frozen=True):
    """An authenticated head. This is valid until the members, the configuration or the period changes."""

    uid: str
    mode: str
    validity_periods: tuple[ValidityPeriod, ...] = ()
    """Empty if the head was authenticated by its address."""

    def is_valid(self, now: datetime) -> bool:
        """Return whether the certificate is still valid."""
        return not self.validity_periods or any(period.contains(now) for period in self.validity_periods)


class NotAuthenticated(Exception):
    """The peer is not authenticated. The text says why."""

    def __init__(self, reason: Text) -> None:
        super().__init__(str(reason))
        self.message = Message.of(reason)


def authenticate_head(
    members: ClusterMembers,
    modes: Sequence[str],
    peer: TlsPeer,
    own_addresses: Collection[str],
    now: datetime,
    *,
    with_advice: bool = True,
) -> AuthenticatedPeer:
    """Authenticate another head by the first mode that succeeds.

    Raises Forbidden (`not-a-known-head`) with the reason of each mode. This head itself is refused, because its own
    tools use the Unix socket. `with_advice` adds how an installed head sends the request.
    """
    reasons = []
    for mode in modes:
        try:
            if mode == "certificate":
                return _authenticate_by_certificate(members, peer, now)
            return _authenticate_by_address(members, peer, own_addresses)
        except NotAuthenticated as refusal:
            reasons.append(Message(t"{mode}: {refusal}"))
    cause = Message(
        t"this route is for other heads of the cluster, and the client is not one of them: "
        t"{Message.join('; ', reasons)}"
    )
    if not with_advice:
        raise Forbidden(cause, code="not-a-known-head")
    how = Message()
    if "certificate" in modes:
        how = Message(
            t"A head sends its certificate (curl --cert {_CERTIFICATE_PATH}), unless [access] addresses admits it "
            t"by its address. "
        )
    raise Forbidden(
        Message(t"{cause}. {how}On a head of the cluster, run: {_with_head(members.self_uid)}"),
        code="not-a-known-head",
    )


def refuse_address(peer: AuthenticatedPeer, self_uid: str) -> Forbidden:
    """Return the error for a request that `[access] addresses = read` does not allow."""
    return Forbidden(
        Message(
            t"the client is authenticated as {advice.head(peer.uid, 'head ')} by its address alone, which only "
            t"lists the services and the unused files. Send its certificate (curl --cert {_CERTIFICATE_PATH}), or "
            t"set [access] addresses = all on the head that answers, or run: {_with_head(self_uid)}"
        ),
        code="not-a-known-head",
    )


def is_clone(self_uid: str, peer: TlsPeer, own_addresses: Collection[str]) -> bool:
    """Return whether the peer is another machine with this head's own certificate."""
    if peer.certificate is None or _is_own_address(peer, own_addresses):
        return False
    try:
        return _read_uid(peer.certificate) == self_uid
    except NotAuthenticated:
        return False


def _is_own_address(peer: TlsPeer, own_addresses: Collection[str]) -> bool:
    return normalize_address(peer.address) in {normalize_address(own) for own in (peer.local_address, *own_addresses)}


def _authenticate_by_certificate(members: ClusterMembers, peer: TlsPeer, now: datetime) -> AuthenticatedPeer:
    certificate = peer.certificate
    if certificate is None:
        raise NotAuthenticated(
            "the client's certificate cannot be read" if peer.has_unreadable_certificate else "the client sent none"
        )
    uid = _read_uid(certificate)
    if uid == members.self_uid:
        raise NotAuthenticated("it names this head itself, which uses its Unix socket")
    record = members.heads.get(uid)
    if record is None:
        if uid in members.evicted:
            raise NotAuthenticated(
                Message(t"{advice.head(uid, 'head ')} was removed from this cluster: it must join again")
            )
        raise NotAuthenticated(Message(t"it names {advice.head(uid, 'head ')}, which has no record here"))
    return _check_certificate(certificate, uid, record, now)


def authenticate_server(
    certificate: PeerCertificate | None, uid: str, record: Head, now: datetime
) -> AuthenticatedPeer:
    """Check that a server's certificate belongs to the head with this record. Raises NotAuthenticated."""
    if certificate is None:
        raise NotAuthenticated("it cannot be read")
    if (named := _read_uid(certificate)) != uid:
        raise NotAuthenticated(Message(t"it belongs to {advice.head(named, 'head ')}"))
    return _check_certificate(certificate, uid, record, now)


def _check_certificate(certificate: PeerCertificate, uid: str, record: Head, now: datetime) -> AuthenticatedPeer:
    """Check the issuer, the key and the dates of a certificate that names this head."""
    if not record.ca_pem:
        raise NotAuthenticated(Message(t"the record of {advice.head(uid, 'head ')} has no ca_pem to check it against"))
    periods = tuple(certificate.validity_periods(record.ca_pem))
    if not periods:
        raise NotAuthenticated(
            Message(t"it is not issued directly by a CA in the ca_pem of {advice.head(uid, 'head ')}")
        )
    if record.key_sha256 and record.key_sha256.lower() != certificate.key_sha256:
        raise NotAuthenticated(
            Message(t"its key is not the one that the record of {advice.head(uid, 'head ')} pins (key_sha256)")
        )
    peer = AuthenticatedPeer(uid, "certificate", periods)
    if not peer.is_valid(now):
        raise NotAuthenticated("it, or the CA that issued it, has expired or is not valid yet (compare the clocks)")
    return peer


def _read_uid(certificate: PeerCertificate) -> str:
    uids = [uri.removeprefix(HEAD_URN) for uri in certificate.uris if uri.startswith(HEAD_URN)]
    if len(uids) != 1:
        raise NotAuthenticated(f"it must name one head as {HEAD_URN}<uid>, and names {len(uids) or 'none'}")
    if not _UID.fullmatch(uids[0]):
        raise NotAuthenticated("the uid that it names is not 32 lower-case letters and digits")
    return uids[0]


def _authenticate_by_address(
    members: ClusterMembers, peer: TlsPeer, own_addresses: Collection[str]
) -> AuthenticatedPeer:
    address = normalize_address(peer.address)
    if address is None:
        raise NotAuthenticated("the peer's address cannot be read")
    if ipaddress.ip_address(address).is_loopback:
        raise NotAuthenticated(f"{address} is a loopback address, which every local user shares")
    if _is_own_address(peer, own_addresses):
        raise NotAuthenticated(f"{address} is this head's own address")
    uids = [uid for uid, record in members.heads.items() if uid != members.self_uid and _has_address(record, address)]
    if len(uids) > 1:
        raise NotAuthenticated(f"{address} is in the records of {len(uids)} heads, so it does not identify the caller")
    if not uids:
        raise NotAuthenticated(f"{address} is in no record of another head")
    return AuthenticatedPeer(uids[0], "address")


def _has_address(record: Head, address: str) -> bool:
    return any(normalize_address(listed) == address for listed in record.addresses)


def normalize_address(address: str) -> str | None:
    """Return an IP address in canonical form, without a zone, or None. An IPv4-mapped IPv6 address becomes IPv4."""
    try:
        parsed = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:
        return None
    if isinstance(parsed, ipaddress.IPv6Address) and parsed.ipv4_mapped:
        parsed = parsed.ipv4_mapped
    return str(parsed)


def _with_head(uid: str) -> Command:
    """Return the form of a command that another head forwards to this one."""
    return command(advice.CTL, "--head", uid, "COMMAND", on="other")
