"""The output of files unused and files rm."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from agent.base.advice import Message, ctl, operands
from agent.base.formatting import format_bytes
from agent.ctl.commands.files.kept_views import file_line, format_dangling, format_kept, format_overruled
from agent.ctl.commands.files.results import Removal, RemovalPlan, UnusedFiles
from agent.ctl.commands.shared.unasked_heads import NO_REMOVAL_WITHOUT_QUORUM
from agent.ctl.display.blocks import Block, Prose, Table, age
from agent.ctl.display.formats import format_count
from agent.files.wire import StoredFile, UnusedMeta


def unused_files(unused: UnusedFiles) -> Iterator[Block]:
    """Render the unused files, and why others are kept."""
    if unused.files:
        yield _file_table(unused.files)
        advice = Message("To remove: {}", ctl("files", "rm")) if unused.has_quorum else NO_REMOVAL_WITHOUT_QUORUM
        yield Message("{}. {}", _format_total(unused.meta), advice)
    else:
        yield "No file is unused."
    yield from format_kept(unused.meta)


def removal_plan(plan: RemovalPlan) -> Iterator[Block]:
    """Render the files that would go to the trash, and the consequences."""
    yield _file_table(plan.files)
    yield from format_kept(plan.meta, named=plan.are_named)
    yield from format_dangling(plan.meta, "would lead")
    yield from format_overruled(plan.meta)
    yield Message("{} would go to the trash of {}.", _format_total(plan.meta), plan.head_name)
    if plan.refusal:
        yield f"Without --force this is refused: {plan.refusal}"


def removed(removal: Removal) -> Iterator[Block]:
    """Render the files that went to the trash, and how to undo that."""
    files = _largest_first(removal.files)
    for file in files:
        yield file_line(f"Removed {file.filename}, {format_bytes(file.size)}")
    if gone := removal.meta.get("gone_total"):
        yield f"Already gone: {format_count(gone, 'file')}."
    yield from format_kept(removal.meta, named=removal.are_named)
    yield from format_dangling(removal.meta, "now lead")
    if files:
        undo = ctl("files", "restore", *operands(files[0].filename))
        yield Message("In the trash: {}. To restore one: {}", _format_total(removal.meta), undo)
        yield Message("The space is freed when the trash expires. To free it now: {}", ctl("files", "empty-trash"))
    elif removal.has_errors and removal.is_dry_run:
        yield "Nothing would be removed."
    elif removal.has_errors:
        yield "Nothing was removed."
    elif not removal.are_named:
        yield "Nothing to remove."


def _file_table(files: Sequence[StoredFile]) -> Table:
    rows = [
        (file.filename, file.kind, format_bytes(file.size), age(file.modified), file.reason)
        for file in _largest_first(files)
    ]
    return Table(("file", "kind", "size", "modified", Prose("reason")), rows)


def _largest_first(files: Sequence[StoredFile]) -> list[StoredFile]:
    return sorted(files, key=lambda file: (-file.size, file.filename))


def _format_total(meta: UnusedMeta) -> str:
    """Format the number of files in an answer, and the space that the disk gets back for them."""
    return f"{format_count(meta['files'], 'file')}, {format_bytes(meta['bytes'])}"
