"""The output of files trash, restore and empty-trash."""

from collections import Counter
from collections.abc import Iterator, Sequence
from posixpath import commonpath, dirname

from agent.base.text.advice import Message, ctl
from agent.base.text.formatting import format_bytes
from agent.ctl.commands.files.kept_views import file_line
from agent.ctl.commands.files.results import Deletion, DeletionPlan, Restoration
from agent.ctl.commands.files.unused_views import MAX_UNFOLDED
from agent.ctl.commands.shared.rollback_needs import format_rollback_needs
from agent.ctl.display.blocks import Block, Table, age
from agent.ctl.display.formats import format_count
from agent.files.wire import TrashEntry

_COLUMNS = ("file", "size", "removed")
_ROLLBACK_FAILS = "After the deletion it fails, unless there is another copy, as on another head."


def content(files: Sequence[TrashEntry]) -> Iterator[Block]:
    """Render the trash. The column `slot` appears only if it is needed to tell two files apart."""
    if not files:
        yield "The trash is empty."
        return
    copies = Counter(file.filename for file in files)
    repeated = next((file for file in files if copies[file.filename] > 1), None)
    if repeated:
        yield Table((*_COLUMNS, "slot"), [(*_row(file), file.slot) for file in files])
    else:
        yield Table(_COLUMNS, [_row(file) for file in files])
    yield f"{_format_sum(files)}."
    if repeated:
        choose = ctl("files", "restore", "--slot", repeated.slot, "--", repeated.filename)
        yield Message(t"Of several copies with one name, the newest is restored. To choose another: {choose}")


def restored(done: Restoration) -> Iterator[Block]:
    """Render which files are back in the store."""
    for file in done.restored:
        yield file_line(f"Restored {file.filename}")
    for kept in done.kept:
        yield file_line(f"Not restored: {kept.filename}", kept.message)
    if done.other_copies:
        names = ", ".join(dict.fromkeys(file.filename for file in done.other_copies))
        slots = ", ".join(dict.fromkeys(file.slot for file in done.other_copies))
        yield f"The trash has further copies of {names}, in slot {slots}. To choose one, add --slot."


def deletion_plan(plan: DeletionPlan, *, fold: bool = False) -> Iterator[Block]:
    """Render the files that would be deleted. With `fold`, a directory with many of them takes one row."""
    files = plan.files
    yield Table(_COLUMNS, [_row(file) for file in (_fold(files) if fold else files)])
    yield from format_rollback_needs(plan.rollbacks, _ROLLBACK_FAILS)
    yield f"{_format_sum(files)} would be removed permanently. They cannot be restored."


def deleted(done: Deletion) -> Iterator[Block]:
    """Render how much was deleted, and why files stay."""
    yield f"Deleted permanently: {_format_sum(done.deleted)}."
    for file in done.kept:
        yield file_line(f"Not removed: {file.filename}", file.message)
    yield from format_rollback_needs(done.rollbacks, _ROLLBACK_FAILS)


def _fold(files: Sequence[TrashEntry]) -> Iterator[TrashEntry]:
    groups: dict[str, list[TrashEntry]] = {}
    for file in files:
        top, slash, _ = file.filename.partition("/")
        groups.setdefault(top if slash else "", []).append(file)
    for top, group in groups.items():
        if not top or len(group) <= MAX_UNFOLDED:
            yield from group
            continue
        directory = commonpath(list({dirname(file.filename) for file in group}))
        name = f"{directory}/ ({format_count(len(group), 'file')})"
        yield TrashEntry(name, "", sum(file.size for file in group), max(file.removed for file in group))


def _row(file: TrashEntry) -> tuple[object, ...]:
    return file.filename, format_bytes(file.size), age(file.removed)


def _format_sum(files: Sequence[TrashEntry]) -> str:
    return f"{format_count(len(files), 'file')}, {format_bytes(sum(file.size for file in files))}"
