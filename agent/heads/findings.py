"""Findings about the heads of the cluster: states, heartbeats, versions, clocks, and certificates."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping, Sequence
from datetime import datetime
from statistics import median

from msgspec import Struct

from agent.base.shell import shell_quote
from agent.doctor.finding import THIS_HEAD, Finding, failed, format_duration, head_name, ok, warning
from agent.tls.cluster_members import Head

DAY = 86400.0
WARN_CLOCK_OFFSET = 5.0
"""Seconds. The offset is read from the HTTP header Date, which has whole seconds."""
FAIL_CLOCK_OFFSET = 60.0
"""Seconds from which a head refuses the tokens of another head."""
WARN_BEFORE_EXPIRY, FAIL_BEFORE_EXPIRY = 25 * DAY, 7 * DAY
"""Seconds. The agent renews a certificate 30 days before it expires, so a warning means that the renewal failed."""
_VERSION = re.compile(r"(\d+)\.(\d+)")
_LOOK = "run `systemctl status clusterware-head-agent` there"
_UPGRADE = "finish the upgrade: install the same version on all heads, one after the other"
_EVICT = "if the head will not come back, remove it with `cw-headctl heads evict`"


class HeadFacts(Struct, frozen=True):
    """One head of the cluster, as this head sees it."""

    uid: str
    description: str
    state: str
    heard_by: Mapping[str, float]
    """Seconds since each other head received a heartbeat of this head."""
    version: str | None = None
    protocol: int | None = None
    """The protocol version of its heartbeats. None if none was received."""
    has_agent: bool = True
    """True if its record has the URL of an agent. A head that was registered by hand has none."""
    request_error: str | None = None
    """Why the head did not answer a request just now."""
    seconds_in_state: float | None = None
    """None before the first verdict."""
    answers: bool = False
    """True if its agent answered a request just now."""


def check_head_states(
    self_uid: str, heads: Sequence[HeadFacts], quorum_state: str, firewall_todo: str
) -> list[Finding]:
    """Find heads that are not up. `firewall_todo` is the advice if only this head may miss their heartbeats."""
    found = []
    is_any_up = any(head.state == "up" for head in heads if head.uid != self_uid)
    if quorum_state == "minority":
        detail = "the database has no quorum here, so this head may be cut off from the others"
        found.append(failed("heads", THIS_HEAD, detail, "check its network with `ip -s link`, then the other heads"))
    for head in heads:
        has_verdict = head.state != "unknown" or head.seconds_in_state is not None
        if head.uid == self_uid or head.state in ("up", "maintenance") or (head.has_agent and not has_verdict):
            continue
        if not head.has_agent:
            detail = "it was registered by hand: its record has no URL of an agent, so its state is not known"
            todo = "install an agent there and let it join, or remove the head with `cw-headctl heads evict`"
            found.append(warning("heads", head.uid, detail, todo))
        elif head.state == "down" and head.answers:
            detail = "it is down: its agent answers, but no head receives its heartbeats"
            todo = "run `cw-headctl doctor` there" if is_any_up or quorum_state == "minority" else firewall_todo
            found.append(failed("heads", head.uid, detail, todo))
        elif head.state == "down":
            found.append(failed("heads", head.uid, "it is down: no head receives its heartbeats", f"{_LOOK}; {_EVICT}"))
        elif head.state == "suspect" and head.answers:
            detail = "it is suspect: its agent answers, but its heartbeats do not arrive here"
            found.append(warning("heads", head.uid, detail, f"if this does not change, {firewall_todo}"))
        else:
            found.append(warning("heads", head.uid, f"its state is {head.state}", f"{_LOOK}, or wait for the verdict"))
    count = Counter(head.state for head in heads)
    maintenance = f", {count['maintenance']} in maintenance" if count["maintenance"] else ""
    return found or [ok("heads", "all heads", f"{count['up']} of {len(heads)} up{maintenance}")]


def check_names(unresolved: Mapping[str, Sequence[str]]) -> list[Finding]:
    """Report the host names of other heads that do not resolve. The values are the addresses in their records."""
    if not unresolved:
        return []
    detail = f"etcd needs the names of the other heads, and these do not resolve: {', '.join(unresolved)}"
    lines = ", ".join(f"`{addresses[0]} {shell_quote(name)}`" for name, addresses in unresolved.items() if addresses)
    return [failed("names", THIS_HEAD, detail, "fix DNS" + (f", or add to /etc/hosts: {lines}" if lines else ""))]


def check_split(departed: Sequence[str], returned: Sequence[str]) -> list[Finding]:
    """Report heads of this cluster that run in another one, and heads that still run in this head's former cluster."""
    todo = (
        "choose the side whose records count, and run `cw-headctl token --join` there. On each head of the other "
        "side, run `cw-headctl leave` unless it is alone, and then the printed command with --force"
    )
    effect = "so the records there and here can differ"
    return [
        *(failed("cluster", uid, f"it runs in another cluster, {effect}", todo) for uid in departed),
        *(failed("cluster", uid, f"it runs in the former cluster of this head, {effect}", todo) for uid in returned),
    ]


def check_heartbeats(self_uid: str, heads: Sequence[HeadFacts], timeout: float, protocol: int) -> list[Finding]:
    """Find heads that are up but do not hear each other, or do not answer this head.

    `timeout` is that of the heartbeat. A head that has just come up gets half of it to connect to the others. Heads
    with a newer `protocol` do not count as listeners: their heartbeats cannot be read completely.
    """
    up = {
        head.uid: head
        for head in heads
        if head.state == "up"
        and head.has_agent
        and not (head.seconds_in_state is not None and 0 <= head.seconds_in_state < timeout / 2)
    }
    listeners = [
        uid
        for uid, head in sorted(up.items())
        if head.protocol is None or head.protocol <= protocol
        if uid == self_uid or head.heard_by.get(self_uid, timeout) < timeout  # Otherwise its reports here are old.
    ]
    found = []
    for uid, head in sorted(up.items()):
        unreached = [other for other in listeners if other != uid and head.heard_by.get(other, timeout) >= timeout]
        if unreached:
            names = ", ".join(head_name(other, self_uid) for other in unreached)
            todo = "check that it can reach them at their URLs: `cw-headctl doctor` there shows the errors"
            found.append(warning("links", head_name(uid, self_uid), f"it is up, but not heard by {names}", todo))
        elif head.request_error is not None:
            detail = f"it sends heartbeats, but did not answer a request: {head.request_error}"
            found.append(
                warning("links", uid, detail, f"{_LOOK}, and check the firewalls and the MTU between the heads")
            )
    return found or [ok("links", "all heads", "all heads that are up hear each other")]


def check_versions(self_uid: str, heads: Sequence[HeadFacts], protocol: int) -> list[Finding]:
    """Find heads with another version. Only adjacent minor versions are compatible."""
    own = next((head.version for head in heads if head.uid == self_uid), None)
    found = []
    for head in heads:
        if head.uid == self_uid or head.state == "maintenance":
            continue
        if head.protocol not in (None, protocol):
            detail = f"its heartbeats have protocol {head.protocol}, and those of this head {protocol}"
            found.append(warning("versions", head.uid, detail, _UPGRADE))
        elif own and head.version and head.version != own:
            detail = f"it runs version {head.version}, and this head {own}"
            if _are_compatible(own, head.version):
                found.append(warning("versions", head.uid, f"{detail}; they are compatible", _UPGRADE))
            else:
                found.append(failed("versions", head.uid, f"{detail}; they are not compatible", _UPGRADE))
    return found or [ok("versions", "all heads", f"version {own or 'not known'}, protocol {protocol}")]


def check_signing_keys(self_uid: str, keys: Mapping[str, str]) -> list[Finding]:
    """Find heads with the SSH key of this head, as copies of one machine have. `keys` are `ssh_public` by uid."""
    own = keys.get(self_uid, "").split()[:2]
    detail = "it has the same SSH host key as this head, so each can make tokens of the other, also after an eviction"
    todo = (
        "run on one of them: `rm /etc/ssh/ssh_host_*key* && ssh-keygen -A && systemctl restart clusterware-head-agent`"
    )
    twins = [uid for uid, key in keys.items() if uid != self_uid and key.split()[:2] == own]
    return [warning("SSH key", uid, detail, todo) for uid in twins]


def _are_compatible(version: str, other: str) -> bool:
    """Return whether two versions have the same major version, and adjacent minor versions."""
    matches = _VERSION.match(version), _VERSION.match(other)
    if matches[0] is None or matches[1] is None:
        return False
    (major, minor), (other_major, other_minor) = (map(int, match.groups()) for match in matches if match)
    return major == other_major and abs(minor - other_minor) <= 1


def clock_offset(date: float, sent: float, received: float) -> float:
    """Return by how many seconds a clock is ahead, given its HTTP Date between two moments of this head's clock."""
    return date + 0.5 - (sent + received) / 2


def check_clocks(self_uid: str, offsets: Mapping[str, float]) -> list[Finding]:
    """Find clocks that are wrong. `offsets` are the seconds by which the clocks of other heads are ahead.

    The median of all clocks counts as right. With two heads, nothing shows which clock is wrong.
    """
    if not offsets:
        return [ok("clock", THIS_HEAD, "there is no other clock to compare it with")]
    if len(offsets) == 1:
        ((uid, offset),) = offsets.items()
        if abs(offset) < WARN_CLOCK_OFFSET:
            return [ok("clock", "all heads", "the clocks of both heads agree")]
        detail = f"its clock is {_format_offset(offset)} that of this head; either clock may be wrong"
        return [_clock_finding(uid, detail, offset, "there or here")]
    clocks = {self_uid: 0.0, **offsets}
    middle = median(clocks.values())
    found = []
    for uid, offset in sorted(clocks.items()):
        if abs(offset - middle) >= WARN_CLOCK_OFFSET:
            detail = f"its clock is {_format_offset(offset - middle)} the other heads'"
            where = "here" if uid == self_uid else "there"
            found.append(_clock_finding(head_name(uid, self_uid), detail, offset - middle, where))
    return found or [ok("clock", "all heads", f"the clocks of all {len(clocks)} heads agree")]


def _clock_finding(subject: str, detail: str, offset: float, where: str) -> Finding:
    todo = f"correct the clock {where}: `timedatectl`, `chronyc tracking`"
    if abs(offset) >= FAIL_CLOCK_OFFSET:
        return failed("clock", subject, f"{detail}: tokens and certificates may be refused", todo)
    return warning("clock", subject, detail, todo)


def _format_offset(offset: float) -> str:
    seconds = abs(offset)
    if seconds >= FAIL_CLOCK_OFFSET:
        seconds = round(seconds / 60) * 60  # 23:59:59 is shown as 1 day.
    return f"{format_duration(seconds)} {'ahead of' if offset > 0 else 'behind'}"


def check_certificate(owner: str, expires: datetime, now: datetime) -> Finding:
    """Check when the certificate of a head expires. `owner` is `this head` or a uid."""
    subject, left = f"certificate of {owner}", (expires - now).total_seconds()
    todo = "`journalctl -u clusterware-head-agent -p warning` there shows why it was not renewed"
    if left <= 0:
        detail = f"it expired {format_duration(-left)} ago: the other heads refuse this head"
        return failed("certificates", subject, detail, todo)
    detail = f"it expires in {format_duration(left)}"
    if left < FAIL_BEFORE_EXPIRY:
        return failed("certificates", subject, f"{detail}; then the other heads refuse this head", todo)
    if left < WARN_BEFORE_EXPIRY:
        return warning("certificates", subject, detail, todo)
    return ok("certificates", subject, f"valid for {format_duration(left)}")


def check_own_keys(uid: str, ca_pem: str, key_sha256: str, record: Head | None) -> list[Finding]:
    """Report that this head has other keys than its record. Without a quorum it cannot correct the record."""
    if record is None or (ca_pem in (record.ca_pem or "") and key_sha256 == record.key_sha256):
        return []
    todo = (
        "restore ca.key and head.pem in the state directory, and restart the agent. Or run on another head "
        f"`cw-headctl heads evict {uid}` and `cw-headctl token --join`, and here the printed command with --force"
    )
    return [failed("certificates", THIS_HEAD, "it has a new key, and the other heads only know the old one", todo)]


def check_site_certificate(problem: str | None, expires: datetime | None, now: datetime) -> list[Finding]:
    """Check the certificate of `[api] certificate`. Returns nothing if none is configured."""
    subject = "certificate for clients"
    todo = "renew the file of [api] certificate, readable for group clusterware-agent; no restart is needed"
    if problem is not None:
        return [failed("certificates", subject, f"clients get the head's own certificate: {problem}", todo)]
    if expires is None:
        return []
    left = (expires - now).total_seconds()
    if left < FAIL_BEFORE_EXPIRY:
        detail = f"it expires in {format_duration(left)}; then clients get the head's own"
        return [warning("certificates", subject, detail, todo)]
    return [ok("certificates", subject, f"valid for {format_duration(left)}")]
