"""The output of the commands that back up, restore, save and load the records, and the values that it renders."""

import os
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence

from msgspec import Struct

from agent.base.text.advice import Message, ctl, moment, new_token_command
from agent.base.text.formatting import format_bytes, join_some
from agent.ctl.display.blocks import Block, Prose, Table, Verbatim, age
from agent.ctl.display.formats import format_count
from agent.database.wire import LoadPlan, LoadResult, ObjectChange, RestorePlan, RestoreResult
from agent.records.wire import Backup

_MAX_FILENAMES = 20
"""The most names of files that are printed. --json has all."""
_NO_BACKUPS = Message(
    t"There are no backups yet. The agent makes one a day. To make one now: {ctl('database', 'backup')}"
)


class RestoreSource(Struct, frozen=True):
    """The backup for a restore. `size` is bytes."""

    name: str
    size: int
    content: bytes | None = None
    """Set for a file that is not among the agent's backups. The agent may not be able to read it, so it is sent."""


class RestoreProposal(Struct, frozen=True):
    """What the operator confirms before a restore."""

    source: RestoreSource
    plan: RestorePlan


class Restoration(Struct, frozen=True):
    """What `restore` has done. `file` is the backup as the operator has named it."""

    file: str
    result: RestoreResult


class SavedFile(Struct, frozen=True):
    """What `save` has written. These are also the fields of its JSON."""

    file: str
    bytes: int
    records: Mapping[str, int]
    """The number of records, by kind."""


def backups_for_pipe(backups: Sequence[Backup]) -> Iterator[Block]:
    """Render the backups with paths and times."""
    rows = [(backup.path, format_bytes(backup.bytes), backup.made, backup.kept_until) for backup in backups]
    yield Table(("file", "size", "made", "kept until"), rows)
    if not backups:
        yield _NO_BACKUPS


def backups_for_terminal(backups: Sequence[Backup]) -> Iterator[Block]:
    """Render the backups with names and ages, and their directory below."""
    rows = [(backup.name, format_bytes(backup.bytes), age(backup.made), age(backup.kept_until)) for backup in backups]
    yield Table(("backup", "size", "age", "expires"), rows)
    for directory in sorted({os.path.dirname(backup.path) for backup in backups} - {""}):
        yield f"They are in {directory}"
    if not backups:
        yield _NO_BACKUPS


def backup_made(backup: Backup) -> Iterator[Block]:
    """Render only the path, so that a script can capture it."""
    yield Verbatim(backup.path)


def removal_plan(backup: Backup) -> Iterator[Block]:
    """Render the backup that would be removed."""
    yield f"Removes the backup of {backup.made}, {format_bytes(backup.bytes)}, permanently."


def backup_removed(backup: Backup) -> Iterator[Block]:
    """Render the backup that was removed."""
    yield f"Removed {backup.name}, {format_bytes(backup.bytes)}."


def restore_plan(plan: RestorePlan) -> Iterator[Block]:
    """Render the objects that a restore would change."""
    yield _change_table(plan.steps)
    if plan.unreadable:
        yield f"These are the objects of the backup. The current ones are unknown: {plan.unreadable}"
    else:
        yield f"{_count_changes(plan.steps, 'add', 'change', 'remove')}, {plan.same} the same."
    if plan.missing:
        names = join_some(plan.missing, _MAX_FILENAMES)
        yield f"Warning: the backup refers to files that are not in this head's store: {names}"
    if plan.store_failure:
        yield f"Warning: it is not known whether this head has the files of the backup: {plan.store_failure}"
    if plan.ends_tokens:
        yield "The revocations of the current database cannot be read, so the restore ends all earlier tokens."


def restore_proposal(proposal: RestoreProposal) -> Iterator[Block]:
    """Render the plan of a restore, and its consequences."""
    yield from restore_plan(proposal.plan)
    size = format_bytes(proposal.source.size)
    yield f"The backup {proposal.source.name}, {size}, replaces all images, boot configurations and repositories."
    yield "Later changes are lost. The heads of the cluster stay."
    yield "The current database first gets a backup, unless it is damaged or the disk is full."


def restored(done: Restoration) -> Iterator[Block]:
    """Render where the former database is, how to get it back, and which files it still protects."""
    result = done.result
    yield f"Restored {done.file}; the former database is kept as {result.replaced}."
    if result.backup:
        undo = ctl("database", "restore", result.backup.name, root=True)
        yield Message(t"To undo it on this head: {undo}")
    elif result.backup_failure:
        yield f"Warning: the former database got no backup: {result.backup_failure}"
        yield "Copy it from the state directory to another disk, because the next restore deletes it."
    if result.everything:
        until = moment(result.until, "until ")
        yield Message(t"The former database could not be read: no file counts as unused {until}.")
    elif result.names:
        until = moment(result.until, "until ")
        names = join_some(result.names, _MAX_FILENAMES, total=result.total)
        yield Message(t"Only the former database refers to {names}. These files count as referenced {until}.")
    if result.ends_tokens:
        yield "The former revocations are lost, so all earlier tokens have ended, and the cluster has a new id."
        yield Message(t"Give each client a new token, such as: {new_token_command()}")


def records_saved(saved: SavedFile) -> Iterator[Block]:
    """Render the file, and how many records it has."""
    yield f"Saved to {saved.file}, {format_bytes(saved.bytes)}: {_format_amounts(saved.records)}."


def load_plan(plan: LoadPlan) -> Iterator[Block]:
    """Render the objects that a load would change."""
    yield _change_table(plan.steps)
    for warning in plan.warnings:
        yield f"Warning: {warning}"
    if plan.ignored:
        yield f"Skipped, because only objects are loaded: {_format_amounts(plan.ignored)}."
    yield f"{_count_changes(plan.steps, 'add', 'change')}, {plan.same} the same, {plan.kept} only here and kept."
    if not plan.steps:
        yield "Nothing to do."


def records_loaded(done: LoadResult) -> Iterator[Block]:
    """Render how many records were written."""
    yield f"Loaded {format_count(done.written, 'record')}{mention_backup(done.backup)}."


def mention_backup(backup: Backup | None) -> str:
    """Return the clause that names the backup from before a change. Empty if there is none."""
    if backup is None:
        return ""
    return f"; the backup is {backup.name}"


def _change_table(steps: Sequence[ObjectChange]) -> Table:
    rows = [(step.action, step.kind, step.name or step.uid, ", ".join(step.fields) or None) for step in steps]
    return Table(("action", "kind", "name", Prose("fields")), rows)


def _count_changes(steps: Sequence[ObjectChange], *actions: str) -> str:
    counts = Counter[str](step.action for step in steps)
    return ", ".join(f"{counts[action]} to {action}" for action in actions)


def _format_amounts(amounts: Mapping[str, int]) -> str:
    return ", ".join(format_count(amount, kind) for kind, amount in amounts.items())
