"""--all-heads: run a command on every head, through this head's agent."""

from __future__ import annotations

import os
import sys
import traceback
from argparse import Namespace
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from itertools import dropwhile
from typing import Any

from agent.base.advice import Message, head
from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.display.json_output import describe_failure
from agent.ctl.display.output import confirm, eprint, eprint_result, format_count, print_error, sort_heads
from agent.ctl.head_lookup import head_label
from agent.ctl.parallel import run_in_parallel
from agent.ctl.result import CliError, CommandResult, ExitStatus, degraded_if
from agent.ctl.screen import Column, Line, Table, Variant, in_pipe, on_screen
from agent.heads.wire import LIST_HEADS
from agent.log.sanitize import mask_secrets

Outcome = CommandResult | CliError
Run = Callable[[Namespace, AgentEndpoint], CommandResult | None]


def run_on_all_heads(arguments: Namespace, agent: AgentEndpoint, run_on_head: Run) -> CommandResult:
    """Run a command on all heads: at the same time if it only reads, otherwise one after the other. Raises CliError."""
    reply = request(agent, LIST_HEADS, doing="list the heads")
    labels = {uid: head_label(uid, reply.raw_data) for uid in sorted(reply.raw_data)}
    agent = _with_new_question(agent)

    def run(uid: str, **options: object) -> Outcome:
        endpoint = agent.on(None if uid == reply.raw_meta["self"] else uid)
        try:
            return run_on_head(Namespace(**vars(arguments) | options), endpoint) or CommandResult(None)
        except CliError as err:
            return err
        except Exception as err:  # noqa: BLE001  # The results of the other heads must still be shown.
            return _report_bug(err, arguments.command, uid)

    if not arguments.changes:
        results = run_in_parallel(run, labels)
    elif "dry_run" not in arguments:
        names = f"{format_count(len(labels), 'head')}, one after the other: {', '.join(labels.values())}"
        plan = CommandResult(None, lines=[f"`{arguments.command}` on {names}"])
        confirm(arguments, f"run `{arguments.command}` on all heads", plan)
        results = {uid: run(uid) for uid in labels}
    else:
        results = {uid: run(uid, dry_run=True) for uid in labels}
        if not arguments.dry_run:
            plans = {uid: plan for uid, plan in results.items() if isinstance(plan, CommandResult)}
            _confirm_plans(arguments, plans, labels, [uid for uid in labels if uid not in plans])
            agent = _with_new_question(agent)  # The operator may have taken hours to confirm.
            # Each head plans again, because the heads before it may have changed the database or a shared store.
            results |= {uid: run(uid, shown_plan=plan) for uid, plan in plans.items()}
    return merge_results({uid: results[uid] for uid in sort_heads(arguments, results)}, labels)


def _with_new_question(agent: AgentEndpoint) -> AgentEndpoint:
    return replace(agent, question=os.urandom(16).hex())


def _report_bug(err: Exception, command: str, uid: str) -> CliError:
    """Print the traceback of an unexpected exception, and return it as the error of that head."""
    for line in mask_secrets("".join(traceback.format_exception(err))).splitlines():
        eprint(line)
    return CliError(
        Message("cannot run `{}`: the answer of {} could not be processed: {}", command, head(uid, "head "), repr(err))
    )


def _confirm_plans(
    arguments: Namespace, plans: Mapping[str, CommandResult], labels: Mapping[str, str], failed: Sequence[str]
) -> None:
    """Show the plans as one and ask, if one of them needs consent. Raises CliError if the answer is no."""
    if not any(plan.to_confirm for plan in plans.values()):
        return
    merged = merge_results({uid: plans[uid] for uid in sort_heads(arguments, plans)}, labels)
    left_out = [Message("{} has no plan, and is left out.", head(uid)) for uid in sort_heads(arguments, failed)]
    merged.lines = [*merged.lines, *left_out]
    if sys.stdin.isatty():
        confirm(arguments, f"run `{arguments.command}` on all heads", merged)
    else:  # Without --yes, only the heads fail that need consent.
        eprint_result(merged)


def merge_results(results: Mapping[str, Outcome], labels: Mapping[str, str]) -> CommandResult:
    """Merge the results of all heads, by uid, into one table with a column for the head. Print errors."""
    data: dict[str, Any] = {}
    columns: tuple[Column, ...] = ()
    rows: list[tuple[Any, ...]] = []
    lines: list[Line] = []
    screen, is_brief = Table((), []), all(map(_is_brief, results.values()))
    for uid, result in results.items():
        label = labels[uid]
        if isinstance(result, CliError):
            data[uid] = describe_failure(result)
            print_error(label, result)
            continue
        data[uid] = {"ok": True, "data": result.data, "changed": bool(result.changed)}
        if result.exit_status is not ExitStatus.OK:
            data[uid]["exit_status"] = int(result.exit_status)
        if result.rows:
            columns = ("head", *result.columns)
        rows += [(label, *row) for row in result.rows]
        if (table := result.screen or Table(result.columns, result.rows)).rows:
            screen = Table(("head", *table.columns), [*screen.rows, *((uid, *row) for row in table.rows)])
        lines += _label_lines(uid, label, result.lines, is_brief=is_brief)
    exit_status = _merge_exit_statuses([result.exit_status for result in results.values()])
    return CommandResult(data, columns, rows, lines, exit_status, screen=screen, is_keyed=True)


def _label_lines(uid: str, label: str, lines: Sequence[Line], *, is_brief: bool) -> list[Line]:
    """Put the head before each line. Unless all heads are brief, a terminal shows it once, above its lines."""
    shown = list(dropwhile(lambda line: not line, on_screen(lines)))
    if is_brief:
        shown = [Message("{}: {}", head(uid), line) for line in shown]
    elif shown:
        shown = ["", Message("{}:", head(uid)), *shown]
    return [Variant(None, *shown), *(Variant(Message("{}: {}", label, line)) for line in in_pipe(lines) if line)]


def _is_brief(result: Outcome) -> bool:
    """Return whether the result has at most one plain line for a terminal."""
    shown = [] if isinstance(result, CliError) else on_screen(result.lines)
    return len(shown) <= 1 and all(isinstance(line, str | Message) for line in shown)


def _merge_exit_statuses(statuses: list[ExitStatus]) -> ExitStatus:
    """Return the common status if the command failed on every head, DEGRADED if it failed on some."""
    failed = [status for status in statuses if status not in (ExitStatus.OK, ExitStatus.DEGRADED)]
    if failed and len(failed) == len(statuses):
        return failed[0] if len(set(failed)) == 1 else ExitStatus.FAILED
    return degraded_if(any(statuses))
