"""The output of database check and clean."""

from collections.abc import Iterator

from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import format_bytes
from agent.ctl.commands.database.backup_views import mention_backup
from agent.ctl.display.blocks import Block, Line, Prose, Table
from agent.ctl.display.formats import format_count
from agent.database.wire import CheckResult, CleanAction, CleanPlan, CleanResult, changes_database

_MAX_FINDINGS = 20
"""The most findings that a clean prints. --json has all."""


def checked(check: CheckResult) -> Iterator[Block]:
    """Render the faults of records and of the database, and count the records."""
    rows = [
        (finding.kind, finding.uid, finding.field, finding.target or None, finding.reason) for finding in check.findings
    ]
    yield Table(("kind", "uid", "field", "target", Prose("finding")), rows)
    for problem, steps in zip(check.problems, check.problem_steps, strict=True):
        yield Message(t"Problem: {Message.from_steps(steps, problem)}")
    amounts = ", ".join(format_count(amount, kind) for kind, amount in check.records.items() if amount)
    if not amounts:
        amounts = "not known" if check.problems else "none"
    yield f"Records in {check.engine}: {amounts}. {format_count(check.total, 'finding')}."


def nothing_to_clean(plan: CleanPlan) -> Iterator[Block]:
    """Render a plan without actions."""
    yield from _format_findings(plan)
    if plan.store_error:
        yield "The file store was not cleaned."
    else:
        yield "Nothing to do: the database is clean."


def clean_plan(plan: CleanPlan) -> Iterator[Block]:
    """Render the actions of a clean in their order."""
    yield Table(("action", "kind", "target", "size", Prose("reason")), [_action_row(action) for action in plan.actions])
    yield from _format_findings(plan)
    if changes_database(plan.actions):
        yield f"{_format_actions(plan.actions)}, in this order, after a backup."
    else:
        yield f"{_format_actions(plan.actions)}, in this order."


def cleaned(done: CleanResult) -> Iterator[Block]:
    """Render what was skipped, and count the rest."""
    for skipped in done.skipped:
        yield f"Skipped: {skipped.action} {skipped.target}: {skipped.reason}"
    if done.store_error:
        yield f"Skipped: the file store: {done.store_error}"
    yield f"Done: {_format_actions(done.performed)}{mention_backup(done.backup)}."


def _format_findings(plan: CleanPlan) -> Iterator[Line]:
    for finding in plan.findings[:_MAX_FINDINGS]:
        yield f"Finding: {finding.kind} {finding.uid}: {finding.field} {finding.target}: {finding.reason}"
    if more := plan.findings[_MAX_FINDINGS:]:
        yield Message(t"and {len(more)} more findings. To list them: {ctl('database', 'check')}")


def _action_row(action: CleanAction) -> tuple[object, ...]:
    size = None if action.bytes is None else format_bytes(action.bytes)
    return action.action, action.kind, action.target, size, action.reason


def _format_actions(actions: list[CleanAction]) -> str:
    return f"{format_count(len(actions), 'action')}, {format_bytes(sum(action.bytes or 0 for action in actions))}"
