"""Turns a failed connection, or an error of the agent, into a CliError with the next command."""

import functools
import http.client
import json
import os
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from agent.base.api.wire import NOT_STARTED
from agent.base.host.names import AGENT_UNIT
from agent.base.text.advice import CTL, Message, Part, Text, command, ctl, read_steps
from agent.base.text.remote_advice import direct_fields, direct_to_head
from agent.ctl.client.connection import DEFAULT_TIMEOUT, AgentEndpoint
from agent.ctl.display.errors import CliError, ExitStatus, NoAgent

DOCTOR_HINT = Message(t". To see why: {ctl('doctor')}")
NEXT_STEP_HINT = Message(t". For the next step: {ctl('doctor')}")
_HERE = "here"
"""The `on` of a command for the machine of cw-headctl, whichever head it has asked."""
_MAKE_TOKEN = ctl("token", "--lifespan", "5min", "--permissions", "HeadsRead", on=_HERE, root=True)
_TOKEN_HINT = Message(
    t"this needs a token. Log in there, or run here as root: {_MAKE_TOKEN} (to change something: "
    t"HeadsRead,HeadsWrite). Then pass the token with --token-file"
)
_VERSION_HINT = Message(t". The agent may have another version than this command. To compare them: {ctl('doctor')}")
_HINTS: dict[str, Text] = {
    "internal": DOCTOR_HINT,
    "method-not-allowed": _VERSION_HINT,
    "no-quorum": DOCTOR_HINT,
    "no-record": DOCTOR_HINT,
    "no-such-path": _VERSION_HINT,
    "suspicious": " To see the files, add --dry-run. To remove them anyway, add --force",
    "systemd-away": DOCTOR_HINT,
    "unavailable": DOCTOR_HINT,
    "unknown-parameter": _VERSION_HINT,
}
"""The next command for errors of the agent, by their code."""
_EXIT_STATUSES = {401: ExitStatus.DENIED, 403: ExitStatus.DENIED, 422: ExitStatus.USAGE}
"""The exit status for an HTTP status. It is FAILED for all others."""


def connection_error(
    err: OSError | http.client.HTTPException,
    agent: AgentEndpoint,
    doing: Text,
    timeout: float = DEFAULT_TIMEOUT,
    *,
    may_go_on: bool = False,
) -> CliError:
    """Return the CliError for a request without an answer. `may_go_on` says that it removes something."""
    if isinstance(err, PermissionError):
        reason = (
            f"{agent.socket} is not open to you: become root, or a member of the group clusterware-admin. "
            "After you have joined that group, log in again"
        )
        return CliError(Message(t"cannot {doing}: {reason}"), ExitStatus.DENIED)
    if isinstance(err, TimeoutError):
        outcome = "The agent may continue, so the removal may go on" if may_go_on else "The agent may continue"
        reason = f"no answer within {agent.timeout or timeout:g} s. {outcome}. To wait longer: --timeout"
        return CliError(Message(t"cannot {doing}: {reason}"), ExitStatus.UNREACHABLE, hint=DOCTOR_HINT)
    why = getattr(err, "strerror", None) or str(err) or "no answer"
    origin = ", which CW_HEADCTL_SOCKET names" if agent.socket == os.environ.get("CW_HEADCTL_SOCKET") else ""
    reason = f"no agent answers on {agent.socket}{origin} ({why})"
    return NoAgent(Message(t"cannot {doing}: {reason}"), ExitStatus.UNREACHABLE, hint=DOCTOR_HINT)


def hint_after(reason: Message) -> Text:
    """Return the hint for an error that already says why the agent does not run."""
    return "" if reason.commands else NEXT_STEP_HINT


def parse_envelope(
    status: int, text: bytes, agent: AgentEndpoint, doing: Text, partial: Collection[int] = ()
) -> dict[str, Any]:
    """Parse an answer. Raises CliError if it is an error, or not from the agent."""
    direct_advice = None
    if agent.head and not agent.is_verbatim:
        direct_advice = functools.partial(direct_fields, uid=agent.head)
    try:
        envelope = json.loads(text, object_hook=direct_advice)
    except ValueError, RecursionError:
        envelope = None
    if not isinstance(envelope, dict):
        raise CliError(f"cannot {doing}: {agent.socket} is not the socket of an agent (HTTP {status}). Check --socket")
    if status < 400 or (status in partial and isinstance(envelope.get("data"), list)):
        return envelope
    if status == 401 and agent.head and not agent.token:
        raise CliError(Message(t"cannot {doing} of another head: {_TOKEN_HINT}"), ExitStatus.DENIED)
    raise _read_refusal(status, envelope, agent, doing)


def _read_refusal(status: int, envelope: Mapping[str, Any], agent: AgentEndpoint, doing: Text) -> CliError:
    reason = _with_action(Message.from_steps(read_steps(envelope.get("steps")), str(envelope.get("reason"))), doing)
    if envelope.get("data") == NOT_STARTED:  # For scripts, this is the same as no answer.
        return CliError(reason, ExitStatus.UNREACHABLE, hint=hint_after(reason))
    code = str(envelope.get("code"))
    hint = _HINTS.get(code, "")
    exit_status = _EXIT_STATUSES.get(status, ExitStatus.FAILED)
    if code == "unreachable" and agent.head:  # A refused join has this code, too.
        show_unit = command("systemctl", "status", AGENT_UNIT, on=agent.head)
        hint = Message(t". On that head, run: {show_unit}")
        exit_status = ExitStatus.UNREACHABLE
    if any(advised.words[0] == CTL for advised in reason.commands):  # The reason has the next step.
        hint = ""
    error = CliError(reason, exit_status, status, code, direct_to_head(Message.of(hint), agent.head))
    error.data = envelope.get("data")
    return error


def _with_action(reason: Message, doing: Text) -> Message:
    """Begin a reason with what failed, unless it says so itself, and leave out its full stop."""
    parts = list(reason.parts)
    if parts and isinstance(first := parts[0], Part):
        parts[0] = replace(first, text=first.text.removeprefix("cannot do that: "))
    if parts and isinstance(last := parts[-1], Part) and (last.kind == "words" or len(parts) == 1):
        parts[-1] = replace(last, text=last.text.removesuffix("."))
    reason = Message.of(*parts)
    if str(reason).startswith("cannot "):
        return reason
    return Message(t"cannot {doing}: {reason}")
