"""A lost quorum makes many checks fail. The report has one finding for it."""

from collections.abc import Callable, Sequence

from agent.base.text.advice import Message, head
from agent.cluster.blocked_advice import postpone_writes
from agent.doctor.finding import THIS_HEAD, Cause, Finding, Level, reword

_MEMBERS = "database members"
_FIX_FIRST = {
    "names": "make the names of the other heads resolve",
    "clock": "correct the clock",
    "certificates": "fix the certificate of this head",
    "address": "restore the address of this head",
}
"""What to do first if one of these checks fails. The fault can cut this head off from heads that run."""
_PERIODIC_CHECKS = ("loops", "unused files", "heads")
"""Checks that repeat the last result of periodic work."""


def merge_quorum_findings(
    findings: Sequence[Finding], explain: Callable[[Finding], Finding] = lambda lost: lost
) -> list[Finding]:
    """Report a lost quorum once, with the members that do not answer. Omit the findings that it causes.

    `explain` adds what the other heads have answered.
    """
    caused = [finding for finding in findings if _is_caused_by_lost_quorum(finding)]
    lost = _find_lost_quorum(caused)
    if lost is None:
        return _drop_stale_failures(findings)
    merged = explain(_add_silent_members(lost, caused))
    # This advice comes last and replaces any other: a recovery would split the cluster if the other heads still run.
    if fix := _find_first_fix(findings):
        merged = reword(merged, todo=f"first {fix}, because the other heads may still run")
    return [
        merged if finding is lost else postpone_writes(finding)
        for finding in findings
        if finding is lost or finding not in caused
    ]


def _find_lost_quorum(caused: Sequence[Finding]) -> Finding | None:
    """Return the finding that stands for all others. Prefer the database's own to an error of its check."""
    database = [finding for finding in caused if finding.check == "database"]
    return min(database, key=lambda finding: finding.subject == THIS_HEAD, default=None)


def _drop_stale_failures(findings: Sequence[Finding]) -> list[Finding]:
    """If the database has a quorum again, omit the periodic work that failed without it. It will be repeated soon."""
    if not any(finding.check == "database" and finding.level is Level.OK for finding in findings):
        return list(findings)
    return [
        finding for finding in findings if finding.check not in _PERIODIC_CHECKS or finding.cause != Cause.NO_QUORUM
    ]


def _add_silent_members(lost: Finding, caused: Sequence[Finding]) -> Finding:
    """Name the members that do not answer, and take the advice of the finding about them."""
    failures = [finding for finding in caused if finding.check == _MEMBERS and finding.level is Level.FAILED]
    if not failures:
        return lost
    members = failures[-1]
    silent = Message.join(", ", (name if name == THIS_HEAD else head(name) for name in members.items))
    if silent:
        detail = Message(t"{lost.description}; no answer from {silent}")
    else:
        detail = Message(t"{lost.description}; its members answer, but have no leader")
    return reword(lost, detail=detail, todo=members.advice)


def _find_first_fix(findings: Sequence[Finding]) -> str | None:
    """Return what to do first if a fault may only have cut this head off from the others."""
    cut_off = {THIS_HEAD, *(finding.subject for finding in findings if finding.check in ("heads", "links"))}
    for finding in reversed(findings):
        if finding.check in _FIX_FIRST and finding.level is Level.FAILED and finding.subject in cut_off:
            return _FIX_FIRST[finding.check]
    return None


def _is_caused_by_lost_quorum(finding: Finding) -> bool:
    if finding.check == _MEMBERS:
        return finding.level is Level.FAILED or (finding.level is Level.WARNING and finding.subject == THIS_HEAD)
    is_own = finding.check == "database" or finding.subject == THIS_HEAD
    return is_own and finding.cause == Cause.NO_QUORUM
