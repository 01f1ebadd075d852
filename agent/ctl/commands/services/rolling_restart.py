"""services restart --rolling: one head after the other, each when the services are ready on the one before."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from agent.base.advice import Message, Text, ctl
from agent.base.names import ETCD_UNIT
from agent.base.service_names import is_pattern
from agent.ctl.client.api import decode, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import Roster, head_label
from agent.ctl.client.service_decoding import to_details, to_results
from agent.ctl.client.service_lookup import UnknownServiceError, get_services
from agent.ctl.client.voter_wait import wait_for_other_voters
from agent.ctl.commands.services.compat import check_can_roll
from agent.ctl.commands.services.names import logs_command
from agent.ctl.commands.services.readiness import wait_until_ready
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.display.blocks import Line, Prose, Verbatim
from agent.ctl.display.errors import CliError, ExitStatus, degraded_if
from agent.ctl.display.output import eprint, print_error
from agent.heads.wire import LIST_HEADS, HeadSummary
from agent.services.wire import (
    CHANGE_SERVICES,
    Service,
    ServicesRequest,
)

READY, FAILED, SKIPPED, UNTOUCHED = "ready", "failed", "skipped", "untouched"
DEFAULT_WAIT = 120.0
"""Seconds. It is longer than the default `start_period` of a health check."""
DEFAULT_SETTLE = 5.0


@dataclass
class _Turn:
    """One head in a rolling restart."""

    uid: str
    label: str
    agent: AgentEndpoint
    direct_to_head: Callable[[Message, str | None], Message]
    result: str = UNTOUCHED
    detail: Text = ""
    names: list[str] = field(default_factory=list)
    """The names and patterns that mean a service of this head."""
    before: dict[str, Service] = field(default_factory=dict)
    """Its services before the restart, by name."""
    restarted: dict[str, Service | None] = field(default_factory=dict)
    """All services that the restart has reached, each as it was before, if that is known."""
    active_since: dict[str, str | None] = field(default_factory=dict)
    answer: list[Any] = field(default_factory=list)
    """The data of POST /head/services."""
    changed: bool = False
    needs_attention: bool = False
    """It was skipped, although it may run the services."""
    names_etcd: bool = False
    """Its etcd is among the services. A pattern leaves that out."""
    had_quorum: bool = False
    """The database had a quorum before the first restart."""
    culprit: str | None = None
    """The service that failed."""
    journal: Sequence[str] = ()
    """Its last lines."""

    @property
    def is_serving(self) -> bool:
        """Return whether one of its services worked before the restart."""
        return any(row.status == "up" and row.state != "unhealthy" for row in self.before.values())

    def direct(self, text: Text) -> Text:
        """Make the commands in a text run on this head."""
        return self.direct_to_head(Message.of(text), self.agent.head)


def restart_rolling(arguments: Namespace) -> CommandResult:
    """Look at all heads, ask, and restart the services until one head fails. Raises CliError before any change."""
    turns = _plan(arguments)
    rows = [(turn.label, "skip" if turn.result == SKIPPED else "restart", turn.detail) for turn in turns]
    line = "One head at a time, in this order. The restart stops at the first failure."
    confirm(arguments, "restart on all heads", CommandResult(None, ("head", "plan", Prose("now")), rows, [line]))
    waiting = [turn for turn in turns if turn.result == UNTOUCHED]
    for turn in waiting:
        turn.detail = ""
    while waiting:
        turn = waiting.pop(0)
        eprint(f"{turn.label}: restarting {', '.join(turn.names)}")
        try:
            _restart(arguments, turn)
            for earlier in turns:  # A service may end long after its start.
                if earlier is not turn and earlier.result == READY and turn.result != FAILED:
                    _require_ready(arguments, earlier, settle=0.0)
        except CliError as err:
            turn.result, turn.detail = FAILED, err.message
        except KeyboardInterrupt:
            print_error(f"interrupted at {turn.label}. Not touched: {_labels(waiting) or 'no head'}")
            raise
        if any(one.result == FAILED for one in turns):
            break
    return _summarize(turns)


def _plan(arguments: Namespace) -> list[_Turn]:
    """Return all heads. Those whose services do not work come first, so that the others serve meanwhile."""
    reply = request(arguments.agent, LIST_HEADS, doing="list the heads")
    heads, turns = Roster(reply).members, []
    unknown: dict[str, CliError] = {}
    for uid, head in sorted(decode(heads, dict[str, HeadSummary]).items()):
        agent = arguments.agent.on(None if uid == reply.raw_meta["self"] else uid)
        turn = _Turn(uid, head_label(uid, heads), agent, arguments.direct_to_head)
        turn.had_quorum = reply.stale_seconds is None
        turns.append(turn)
        if uid not in reply.raw_data:
            turn.result, turn.detail = SKIPPED, "it is a witness"
        elif head.state == "maintenance":
            turn.result, turn.detail, turn.needs_attention = SKIPPED, "it is in maintenance", True
        elif turn.agent.head and not head.url:
            turn.result, turn.detail, turn.needs_attention = SKIPPED, "it has no agent", True
        else:
            try:
                _check_head(turn, head, arguments.service)
                unknown = _find_services(turn, arguments.service) | unknown
            except CliError as err:
                raise _refusal(turn, err) from None
    for name, error in unknown.items():
        if not any(name in turn.names for turn in turns):
            raise CliError(error.message, ExitStatus.USAGE)
    return sorted(turns, key=lambda turn: (turn.result == SKIPPED, turn.is_serving))


def _check_head(turn: _Turn, head: HeadSummary, names: Sequence[str]) -> None:
    """Raise CliError if the head is down, or cannot say when its services are ready."""
    if head.state == "down":
        raise CliError("it is down, so it cannot serve while the others restart")
    check_can_roll(turn.agent, head.version, names)


def _find_services(turn: _Turn, names: Sequence[str]) -> dict[str, CliError]:
    """Note the services of a head. Returns the errors for the names that it does not have."""
    unknown: dict[str, CliError] = {}
    for name in names:
        try:
            found = get_services(turn.agent, [name], "restart")
        except UnknownServiceError as err:
            unknown[name] = err
        else:
            turn.names.append(name)
            services = {one.service.name: one.service for one in map(to_details, found)}
            turn.before |= services
            turn.names_etcd |= not is_pattern(name) and any(one.unit == ETCD_UNIT for one in services.values())
    for name, row in turn.before.items():
        if row.state == "unknown":
            raise CliError(Message("{}: {}", name, row.explanation))
    turn.detail = ", ".join(f"{name} is {row.state}" for name, row in turn.before.items())
    if not turn.names:
        turn.result, turn.detail = SKIPPED, "it has no such service"
    return unknown


def _refusal(turn: _Turn, err: CliError) -> CliError:
    todo: Text = "Restart each of the others with --head"
    if turn.had_quorum:  # A maintenance is a change of the records.
        todo = Message("To leave it out: {}", ctl("heads", "maintenance", turn.uid, "--for", "1h"))
    text = Message("cannot restart on all heads: {}: {}. Nothing was changed. {}", turn.label, err.reason, todo)
    return CliError(text, err.exit_status, err.http_status, err.code)


def _restart(arguments: Namespace, turn: _Turn) -> None:
    """Restart the services of one head, and wait until they are ready. Raises CliError."""
    if turn.names_etcd:
        limit = DEFAULT_WAIT if arguments.wait is None else arguments.wait
        wait_for_other_voters(arguments.agent, limit, turn.uid, had_quorum=turn.had_quorum)
    body = ServicesRequest("restart", turn.names)
    turn.answer = request(turn.agent, CHANGE_SERVICES, body, doing="restart", partial=(502, 504)).raw_data
    results = to_results(turn.answer)
    turn.changed = any(service.changed for service in results)
    restarted, notes = turn.restarted, []
    for service in results:
        name, step, before = service.name, service.actions[0], turn.before.get(service.name)
        note = Message("{}: {}", name, step.explanation or step.result)
        if step.detail:
            notes.append(note)
        if step.result == "done":
            restarted |= {one: turn.before.get(one) for one in (name, *step.affected)}
        elif not service.left_out and (step.result != "skipped" or (before and before.status == "up")):
            turn.result, turn.culprit, turn.detail, turn.journal = FAILED, name, note, step.journal
            return
    turn.result, turn.detail = READY if restarted else SKIPPED, Message.join("; ", notes)
    if restarted:
        _require_ready(arguments, turn, settle=DEFAULT_SETTLE if arguments.settle is None else arguments.settle)


def _require_ready(arguments: Namespace, turn: _Turn, *, settle: float) -> None:
    """Wait until the restarted services of a head are ready. Otherwise its turn has failed."""
    limit = DEFAULT_WAIT if arguments.wait is None else arguments.wait
    if problem := wait_until_ready(turn.agent, turn.restarted, turn.active_since, limit=limit, settle=settle):
        turn.result, turn.culprit, turn.journal = FAILED, problem.name, problem.journal
        turn.detail = Message("{} is not ready: {}", problem.name, problem.reason)


def _summarize(turns: Sequence[_Turn]) -> CommandResult:
    lines: list[Line] = []
    failed = next((turn for turn in turns if turn.result == FAILED), None)
    if failed is not None:
        untouched = [turn for turn in turns if turn.result == UNTOUCHED]
        for turn in untouched:
            turn.detail = f"{failed.label} failed before its turn"
        lines.append(f"Stopped at {failed.label}." + (f" Not touched: {_labels(untouched)}." if untouched else ""))
        lines += map(Verbatim, failed.journal)
        if failed.culprit:
            lines.append(failed.direct(Message("To see why: {}", logs_command([failed.culprit]))))
    is_incomplete = any(turn.needs_attention for turn in turns) or not any(turn.result == READY for turn in turns)
    return CommandResult(
        {turn.uid: _to_data(turn) for turn in turns},
        ("head", "result", Prose("detail")),
        [(turn.label, turn.result, turn.direct(turn.detail) or None) for turn in turns],
        lines,
        ExitStatus.FAILED if failed else degraded_if(is_incomplete),
        changed=any(turn.changed for turn in turns),
        is_keyed=True,
    )


def _to_data(turn: _Turn) -> dict[str, Any]:
    """The entry of a head, with the fields of every command with --all-heads."""
    is_ok = turn.result in (READY, SKIPPED)
    data = {"ok": is_ok, "result": turn.result, "changed": turn.changed, "data": turn.answer}
    return {**data, "detail" if is_ok else "error": str(turn.detail) or None}


def _labels(turns: Sequence[_Turn]) -> str:
    return ", ".join(turn.label for turn in turns)
