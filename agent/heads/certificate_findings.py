"""Findings about the certificates of the heads, and the address that this head's certificate names first."""

import contextlib
from collections.abc import Callable, Collection, Sequence
from datetime import datetime
from pathlib import Path

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.host.addresses import expiring_addresses
from agent.base.text.advice import Message, command, ctl
from agent.base.text.formatting import format_duration, rfc3339
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, Finding, failed, ok, warning
from agent.doctor.wire import CertificateExpiry, CertificateLine
from agent.heads.service import HeadService
from agent.records.record_store import ETCD, RecordStore
from agent.tls.cluster_members import ClusterMembers, Head
from agent.tls.identity import HeadIdentity, describe_unmatched_network, select_address
from agent.tls.identity_files import advise_address, advise_unmatched_network, as_network
from agent.tls.site_certificate import SiteCertificate, advise_on_files

DAY = 86400.0
WARN_BEFORE_EXPIRY, FAIL_BEFORE_EXPIRY = 25 * DAY, 7 * DAY
"""Seconds. The agent renews a certificate 30 days before it expires, so a warning means that the renewal failed."""


def certificate_checks(
    identity: Callable[[], HeadIdentity],
    site: SiteCertificate,
    store: RecordStore,
    heads: HeadService,
    members: Callable[[], ClusterMembers],
    clock: Clock,
) -> list[DoctorCheck]:
    """Return the doctor's check of this head's certificates."""

    async def examine() -> DoctorCheckResult:
        now, own = clock.now(), identity()
        problem = site.problem
        findings = [
            check_certificate(THIS_HEAD, own.expires_at, now),
            *check_site_certificate(problem, site.expires_at, now, site.closed_directory),
            *check_address(own.address, own.addresses, expiring_addresses()),
            *check_former_address(own, has_quorum=store.has_quorum or store.backend != ETCD),
        ]
        if not store.has_quorum and not heads.problem:
            with contextlib.suppress(Unavailable):  # The finding about the database has the reason.
                findings += check_own_keys(own.uid, own.ca_pem, own.key_sha256, members().heads.get(own.uid))
        site_line = _describe_expiry(site.expires_at, now) if site.expires_at and not problem else None
        own_line = _describe_expiry(own.expires_at, now)
        line = CertificateLine(own_line.until, own_line.days, site_line)
        return DoctorCheckResult(findings, {"certificate": line})

    return [DoctorCheck("certificates", examine)]


def _describe_expiry(expires: datetime, now: datetime) -> CertificateExpiry:
    return CertificateExpiry(rfc3339(expires), (expires - now).days)


def check_certificate(owner: str, expires: datetime, now: datetime) -> Finding:
    """Check when the certificate of a head expires. `owner` is `this head` or a uid."""
    subject, left = f"certificate of {owner}", (expires - now).total_seconds()
    show_warnings = command(
        "journalctl", "-u", "clusterware-head-agent", "-p", "warning", on=None if owner == THIS_HEAD else owner
    )
    todo = Message(t"to see why it was not renewed, run there `{show_warnings}`")
    if left <= 0:
        detail = f"it expired {format_duration(-left)} ago: the other heads refuse this head"
        return failed("certificates", subject, detail, todo, cause="certificate-expired")
    detail = f"it expires in {format_duration(left)}"
    if left < FAIL_BEFORE_EXPIRY:
        detail = f"{detail}; then the other heads refuse this head"
        return failed("certificates", subject, detail, todo, cause="certificate-expiry")
    if left < WARN_BEFORE_EXPIRY:
        return warning("certificates", subject, detail, todo, cause="certificate-expiry")
    return ok("certificates", subject, f"valid for {format_duration(left)}")


def check_address(address: str | None, addresses: Sequence[str], expiring: Collection[str]) -> list[Finding]:
    """Warn if the address at which other heads reach this one has a lifetime. `addresses` are all of this head."""
    if address is None or address not in expiring:
        return []
    detail = f"its address {address} is not permanent. If those of most heads change, the database loses its quorum"
    permanent = select_address([one for one in addresses if one not in expiring], None, [address])
    step = f"set {as_network(permanent)}" if permanent else "give this head a permanent address, set it"
    todo = Message(t"{step} in [heads] network, and run `{ctl('setup', root=True)}`")
    return [warning("address", THIS_HEAD, detail, todo, cause="address-expires", items=[address])]


def check_former_address(own: HeadIdentity, *, has_quorum: bool) -> list[Finding]:
    """Report an address that is lost and cuts this head off, is not in `[heads] network`, or has returned after a move.

    After a deliberate change, the head has a quorum, and the former address stays away.
    """
    if (lost := own.lost_address) and not has_quorum:
        detail = f"it has lost its address {lost}, at which the other heads reach it"
        todo = Message(
            t'check its interfaces with `{command("ip", "address")}`. If all heads have new addresses, see "Change '
            t'the addresses" in the manual'
        )
        return [failed("address", THIS_HEAD, detail, todo, cause="address-lost", items=[lost])]
    if network := own.unmatched_network:
        report = warning if has_quorum else failed
        detail = describe_unmatched_network(own)
        return [report("address", THIS_HEAD, detail, advise_unmatched_network(), cause="address-lost", items=[network])]
    if own.address and (returned := own.returned_address):
        detail = f"it moved to {own.address} while its address {returned} was missing, and has that again"
        todo = Message(t"to go back, {advise_address(returned)}. To stay, set {as_network(own.address)} there")
        return [warning("address", THIS_HEAD, detail, todo, cause="address-moved", items=[returned])]
    return []


def check_own_keys(uid: str, ca_pem: str, key_sha256: str, record: Head | None) -> list[Finding]:
    """Report that this head has other keys than its record. Without a quorum it cannot correct the record."""
    if record is None or (ca_pem in (record.ca_pem or "") and key_sha256 == record.key_sha256):
        return []
    todo = Message(
        t"restore ca.key and head.pem in the state directory, and restart the agent. Or run on another head "
        t"`{ctl('heads', 'evict', uid, on='other')}` and `{ctl('token', '--join', on='other', root=True)}`, and "
        t"here the printed command with --force"
    )
    detail = "it has a new key, and the other heads only know the old one"
    return [failed("certificates", THIS_HEAD, detail, todo, cause="key-unknown")]


def check_site_certificate(
    problem: str | None, expires: datetime | None, now: datetime, closed_directory: Path | None = None
) -> list[Finding]:
    """Check the certificate of `[api] certificate`. Returns nothing if none is configured."""
    subject = "certificate for clients"
    todo = advise_on_files(closed_directory)
    if problem is not None:
        detail = f"clients get the head's own certificate: {problem}"
        return [failed("certificates", subject, detail, todo, cause="certificate-unusable")]
    if expires is None:
        return []
    left = (expires - now).total_seconds()
    if left < FAIL_BEFORE_EXPIRY:
        detail = f"it expires in {format_duration(left)}; then clients get the head's own"
        return [warning("certificates", subject, detail, todo, cause="certificate-expiry")]
    return [ok("certificates", subject, f"valid for {format_duration(left)}")]
