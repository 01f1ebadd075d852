"""A timeout shows no cause. While the agent is starved, findings, errors and log lines about one have no advice."""

from collections.abc import Callable, MutableMapping
from dataclasses import replace
from typing import Any

from agent.base.errors import CONNECT_TIMEOUT_GUESS, AgentError, TimedOut
from agent.base.host.starvation import Starvation
from agent.base.text.advice import CTL, Message, Worded, command, ctl, head
from agent.doctor.finding import THIS_HEAD, Cause, Finding, reword, warning

LOAD_CHECK = "load"
QUORUM_CODES = (Cause.NO_QUORUM, "two-heads")
_CODES = (*QUORUM_CODES, TimedOut.default_code, "systemd-away")
"""The errors that mean that an answer has not come in time."""
_CAUSES = (
    *_CODES,
    "copy-outdated",
    "head-down",
    "head-not-answering",
    "head-not-heard",
    "head-not-up",
    "heartbeats-blocked",
    "loop-stuck",
    "member-down",
    "member-lags",
    "member-unreachable",
    "member-without-vote",
    "not-known",
    "unreachable",
)
"""The same for findings. A hung disk or journal is not among them: its probe has its own thread, and ample time."""
_REMOTE_CHECKS = ("systemd", "database members")
"""The checks for which `unavailable` means that another process has not answered."""
_EVENTS = (
    "Agent was paused",
    "Database has no quorum",
    "Head is down",
    "Heartbeats do not arrive from a head that answers",
    "Heartbeats do not reach a head",
    "Loops are stuck",
    "Periodic work overran its interval",
    "Systemd not reachable",
)
_GIVING_UP = ((CTL, "database", "recover"), (CTL, "heads", "evict"))


def report_starvation(starvation: Starvation) -> Finding:
    """Return the finding that has the advice for all timeouts."""
    detail = f"the agent is {starvation.describe()}, which may be the only cause of its timeouts"
    order = "%MEM" if starvation.is_paging else "%CPU"
    limits = "MemoryHigh,MemoryMax" if starvation.is_paging else "CPUWeight,CPUQuotaPerSecUSec"
    show_processes = command("top", "-b", "-n", "1", "-o", order).then(command("head", "-n", "20"), "|")
    show_limits = command("systemctl", "show", "-p", limits, "clusterware-head-agent")
    todo = Message(
        t"reduce the load on this head. To see what causes it: `{show_processes}`. To see the agent's own limits: "
        t"`{show_limits}`"
    )
    return warning(LOAD_CHECK, THIS_HEAD, detail, todo, cause=Cause.STARVED)


def is_timeout(finding: Finding) -> bool:
    """Return whether a late answer is enough to cause a finding of this kind."""
    return finding.cause in _CAUSES or (finding.cause == "unavailable" and finding.check in _REMOTE_CHECKS)


def withhold_advice(finding: Finding) -> Finding:
    """Return a finding that says only what was observed."""
    observed = reword(finding, detail=keep_observation(finding.description, finding.cause))
    return replace(observed, todo="", steps=(), command=None, action=None)


def explain_error(note_timeout: Callable[[], Starvation | None], uid: str, error: AgentError) -> AgentError:
    """Return the error of a request, with the starvation of the head `uid` in the place of its advice."""
    has_timed_out = error.code in _CODES or isinstance(error.__cause__, TimeoutError) or _has_guess(error.message)
    if not has_timed_out or (starvation := note_timeout()) is None:
        return error
    observed = keep_observation(error.message, error.code)
    message = Message(t"{observed}. The agent of {head(uid, 'head ')} is {starvation.describe()}")
    if not message.commands:
        message = Message(t"{message}. For the next steps: {ctl('status')}")
    return error.with_message(message)


def explain_log_line(note_timeout: Callable[[], Starvation | None], line: MutableMapping[str, Any]) -> None:
    """Remove the advice from a warning about a timeout. `note_timeout` logs the starvation before that line."""
    reason = line.get("reason")
    has_guess = isinstance(reason, Worded) and _has_guess(reason.message)
    has_timed_out = line["event"] in _EVENTS or line.get("code") in _CODES or has_guess
    if line["level"] in ("warning", "error") and has_timed_out and note_timeout():
        line.pop("todo", None)
        if isinstance(reason, Worded):
            line["reason"] = Worded(keep_observation(reason.message, line.get("code")))


def _has_guess(message: Message) -> bool:
    return CONNECT_TIMEOUT_GUESS in message.parts


def keep_observation(message: Message, code: str | None) -> Message:
    """Return the text of an error without its guesses, and without the advice to give up on other heads."""
    # The errors with these commands are refusals before any change. Others may say that a write has happened.
    if code in QUORUM_CODES and any(line.words[:3] in _GIVING_UP for line in message.commands):
        return Message(t"no quorum of the database has answered in time")
    if _has_guess(message):
        return Message.of(*message.parts[: message.parts.index(CONNECT_TIMEOUT_GUESS)])
    return message
