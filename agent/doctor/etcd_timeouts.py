"""etcd can time out although the heads are up. Then nothing advises a recovery, and a slow state disk is named."""

from collections.abc import Callable, MutableMapping, Sequence
from typing import Any

from agent.base.disks.fsync_meter import SlowDisk
from agent.base.errors import AgentError, TimedOut
from agent.base.text.advice import Message, Worded, command, ctl, head
from agent.doctor.finding import THIS_HEAD, Cause, Finding, warning
from agent.doctor.timeouts import QUORUM_CODES, keep_observation

LATENCY_CHECK = "disk latency"
_CAUSES = (
    *QUORUM_CODES,
    "copy-outdated",
    "member-down",
    "member-lags",
    "member-unreachable",
    "member-without-vote",
)
_ETCD_CHECKS = ("database", "database members")
_ABSENT_CAUSES = ("head-down", "head-not-up")


def report_slow_disk(disk: SlowDisk) -> Finding:
    """Return the finding that has the advice for the timeouts of etcd."""
    detail = Message(t"the state disk is {disk.describe()}, which may be the only cause of etcd's timeouts")
    show_kernel_log = command("journalctl", "-k", "-p", "notice", root=True)
    todo = Message(
        t"reduce the writes to that disk, or move the state directory to a faster one. To see how many processes "
        t"wait for I/O: `{command('vmstat', '1', '5')}`. To see the disk's errors: `{show_kernel_log}`"
    )
    return warning(LATENCY_CHECK, THIS_HEAD, detail, todo, cause=Cause.SLOW_DISK)


def list_etcd_timeouts(findings: Sequence[Finding]) -> list[Finding]:
    """Return the findings that a late answer of etcd can cause. A slow disk does not explain a head that is away."""
    absent = {finding.subject for finding in findings if finding.cause in _ABSENT_CAUSES}
    return [
        finding
        for finding in findings
        if _is_late(finding)
        if finding.cause in QUORUM_CODES or not absent.issuperset(finding.items or [finding.subject])
    ]


def is_about_own_member(finding: Finding) -> bool:
    """Return whether this head's etcd is unusable. That can have any cause, so the finding keeps its advice."""
    return (finding.check, finding.cause) == ("database member", "unavailable")


def _is_late(finding: Finding) -> bool:
    if is_about_own_member(finding):
        return True
    if finding.check in _ETCD_CHECKS and finding.cause == TimedOut.default_code:
        return True
    if finding.cause == "not-known":  # A check has timed out during the probe.
        return (finding.check, finding.subject) == ("disk", "state directory")
    return finding.cause in _CAUSES or (finding.check, finding.cause) == ("database members", "unavailable")


def explain_etcd_error(
    note_timeout: Callable[[], SlowDisk | None], is_majority_up: Callable[[], bool], uid: str, error: AgentError
) -> AgentError:
    """Return the error of a request on the head `uid`, with the advice for a lost quorum among running heads."""
    if error.code not in QUORUM_CODES or not is_majority_up():
        return error
    message = keep_observation(error.message, error.code)
    if disk := note_timeout():
        message = Message(t"the state disk of {head(uid, 'head ')} is {disk.describe()}; {message}")
    if message == error.message:
        return error
    if not message.commands:
        message = Message(t"{message}, although enough heads are up. For the next steps: {ctl('status')}")
    return error.with_message(message)


def explain_etcd_log_line(
    note_timeout: Callable[[], SlowDisk | None], is_majority_up: Callable[[], bool], line: MutableMapping[str, Any]
) -> None:
    """Do the same for a warning. `note_timeout` logs a slow disk before that line."""
    has_timed_out = line["event"] == "Database has no quorum" or line.get("code") in QUORUM_CODES
    if line["level"] in ("warning", "error") and has_timed_out and is_majority_up():
        note_timeout()
        if isinstance(reason := line.get("reason"), Worded):
            line["reason"] = Worded(keep_observation(reason.message, line.get("code")))
