"""A lost quorum makes many checks fail. The report has one finding for it."""

from __future__ import annotations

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
    database = [finding for finding in caused if finding.check == "database"]
    if not database:
        if not any(finding.check == "database" and finding.level is Level.OK for finding in findings):
            return list(findings)
        # The database has a quorum again. Periodic work that failed without it will be repeated soon.
        return [
            finding for finding in findings if finding.check not in _PERIODIC_CHECKS or finding.cause != Cause.NO_QUORUM
        ]
    lost = next((finding for finding in database if finding.subject != THIS_HEAD), database[0])
    merged = lost
    for finding in caused:
        if finding.check == _MEMBERS and finding.level is Level.FAILED:
            silent = Message.join(", ", (one if one == THIS_HEAD else head(one) for one in finding.items))
            detail = Message("{}; no answer from {}", lost.description, silent)
            if not silent:
                detail = Message("{}; its members answer, but have no leader", lost.description)
            merged = reword(lost, detail=detail, todo=finding.advice)
    merged = explain(merged)
    cut_off = {THIS_HEAD, *(finding.subject for finding in findings if finding.check in ("heads", "links"))}
    for finding in findings:
        if finding.check in _FIX_FIRST and finding.level is Level.FAILED and finding.subject in cut_off:
            merged = reword(merged, todo=f"first {_FIX_FIRST[finding.check]}, because the other heads may still run")
    return [
        merged if finding is lost else postpone_writes(finding)
        for finding in findings
        if finding is lost or finding not in caused
    ]


def _is_caused_by_lost_quorum(finding: Finding) -> bool:
    if finding.check == _MEMBERS:
        return finding.level is Level.FAILED or (finding.level is Level.WARNING and finding.subject == THIS_HEAD)
    is_own = finding.check == "database" or finding.subject == THIS_HEAD
    return is_own and finding.cause == Cause.NO_QUORUM
