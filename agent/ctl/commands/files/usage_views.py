"""The output of files usage. At a terminal, it leads to the commands that free the space."""

from collections.abc import Iterator, Sequence

from agent.base.text.advice import Message, ctl, operands
from agent.base.text.formatting import format_bytes, join_some
from agent.ctl.commands.files.kept_views import USAGE_HINT, file_line, format_caveats, may_advise_removal
from agent.ctl.commands.files.results import DirectoryListing, DiskShares
from agent.ctl.commands.shared.unasked_heads import NO_REMOVAL_WITHOUT_QUORUM, format_unasked
from agent.ctl.display.blocks import Block, Diagnostic, Line, Prose, Table, Variant
from agent.ctl.display.formats import format_count
from agent.files.wire import DirectoryUsage, UsageEntry

_MAX_ROWS = 20
"""At a terminal. More would push the largest entries off the screen."""
_MAX_NAMED = 3
"""Directories in one command."""
_IMAGES_HINT = Message(t"To see the unused images: {ctl('images', 'ls', '--unused')}")
_UNUSED_HINT = Message(t"To see the unused files: {ctl('files', 'unused')}")
_EMPTY_TRASH_HINT = Message(t"To delete the trash permanently: {ctl('files', 'empty-trash')}")


def disk_usage(disk: DiskShares) -> Iterator[Block]:
    """Render the shares of the disk, and the commands that list what can be freed."""
    usage = disk.usage
    shares = {
        "booted": usage.booted,
        "unused images": usage.unused_images,
        "unused files": usage.unused_files,
        "kept": usage.kept,
        "trash": usage.trash,
    }
    uses: list[tuple[str, int | None, int]] = [(name, share.files, share.bytes) for name, share in shares.items()]
    if usage.size:
        uses += [("other", None, usage.other), ("free", None, usage.free)]
    rows = [
        (name, files, format_bytes(size), f"{size / usage.size:.1%}" if usage.size else None)
        for name, files, size in uses
    ]
    yield Table(("use", "files", "size", "of disk"), rows)
    in_store = sum(share.bytes for share in shares.values())
    capacity = f"of {format_bytes(usage.size)}" if usage.size else "that reports no size"
    yield f"The store has {format_bytes(in_store)} on a disk {capacity}."
    if usage.unused_images.files:
        yield _IMAGES_HINT
    if usage.unused_files.files:
        yield _UNUSED_HINT
    if usage.trash.files:
        yield Message(t"To see the trash: {ctl('files', 'trash')}")
        if disk.has_quorum and may_advise_removal(disk.caveats):
            yield Variant(None, _EMPTY_TRASH_HINT)
    yield Variant(None, USAGE_HINT)
    yield from format_caveats(disk.caveats)


def directory_for_pipe(listing: DirectoryListing) -> Iterator[Block]:
    """Render all entries of the answer."""
    return _render_entries(listing.usage, listing.usage.entries)


def directory_for_terminal(listing: DirectoryListing) -> Iterator[Block]:
    """Render the largest entries, and the next command for each kind of space."""
    usage = listing.usage
    yield from _render_entries(usage, usage.entries[:_MAX_ROWS])
    if directories := [entry for entry in usage.entries if entry.is_directory]:
        inner = max(directories, key=lambda entry: entry.guessed)
        yield Message(t"To look into a directory: {ctl('files', 'usage', *operands(inner.name))}")
    if usage.has_unused_images:
        yield _IMAGES_HINT
    may_remove = may_advise_removal(usage.caveats or None)
    if may_remove:
        if usage.total.unused:
            yield _advise_removal(usage) if listing.has_quorum else NO_REMOVAL_WITHOUT_QUORUM
        yield from _advise_access(usage)
        if usage.total.guessed:
            yield from _advise_review(usage)
    if usage.trash:
        yield Message(t"The trash has another {format_bytes(usage.trash)}. To see it: {ctl('files', 'trash')}")
        if listing.has_quorum and may_remove:
            yield _EMPTY_TRASH_HINT


def _render_entries(usage: DirectoryUsage, entries: Sequence[UsageEntry]) -> Iterator[Block]:
    total = usage.total
    yield Table(("name", "size", "needed", "guessed", "unused", Prose("kept by")), list(map(_entry_row, entries)))
    if more := usage.entries_total - len(entries):
        yield f"Not shown: {more} more, with {format_bytes(total.size - sum(entry.size for entry in entries))}."
    shares = {"needed": total.needed, "guessed": total.guessed, "unused": total.unused, "otherwise kept": total.other}
    parts = ", ".join(f"{format_bytes(size)} {name}" for name, size in shares.items() if size)
    summary = f"Total: {format_count(total.files, 'file')}, {format_bytes(total.size)}"
    yield f"{summary} ({parts})." if parts else f"{summary}."
    yield "Hidden files and directories, such as .git, are not counted."
    if usage.unmeasured:
        reason = "hidden, unreadable, outside the store or its file system, or excluded by [files] unsearched."
        yield file_line(f"Not fully measured: {join_some(usage.unmeasured)}", reason)
    yield from format_unasked(usage.unasked)
    if usage.obstacle:
        yield Diagnostic(usage.obstacle.message)
    yield from format_caveats(usage.caveats or None)


def _entry_row(entry: UsageEntry) -> tuple[str | None, ...]:
    reasons = [entry.reason] if entry.reason and entry.reason != entry.other_reason else []
    if entry.other_reason and entry.other == entry.size:
        reasons.append(entry.other_reason)
    elif entry.other_reason:
        reasons.append(f"{format_bytes(entry.other)}: {entry.other_reason}")
    name = f"{entry.name}/" if entry.is_directory else entry.name
    shares = (format_bytes(size) if size else None for size in (entry.needed, entry.guessed, entry.unused))
    return name, format_bytes(entry.size), *shares, "; ".join(reasons) or None


def _advise_removal(usage: DirectoryUsage) -> Line:
    """Take the directory that was asked for, or at the top of the store the entry that frees most."""
    entry = usage.total
    if entry.name == ".":
        entry = max(usage.entries, key=lambda entry: (entry.freed or 0, entry.unused))
    if not entry.unused:
        return _UNUSED_HINT
    options = ["--recursive"] if entry.is_directory else []
    removal = ctl("files", "rm", *options, *operands(entry.name))
    if entry.freed is not None and entry.freed < entry.unused:
        freed = format_bytes(entry.freed)
        return Message(t"To move unused files to the trash, which frees {freed} as others share the rest: {removal}")
    size = format_bytes(entry.unused)
    return Message(t"To move {size} of unused files to the trash, if you know that no node needs them: {removal}")


def _advise_access(usage: DirectoryUsage) -> Iterator[Line]:
    """Name only directories in which nothing is needed: a live mirror has unreferenced files, too."""

    def is_retired(entry: UsageEntry) -> bool:
        return entry.is_directory and entry.unwritable > 0 and not entry.needed and not entry.guessed

    is_whole = usage.total.name != "." and is_retired(usage.total)
    if entries := [usage.total] if is_whole else list(filter(is_retired, usage.entries))[:_MAX_NAMED]:
        size = format_bytes(sum(entry.unwritable for entry in entries))
        removal = ctl("files", "rm", "--recursive", *operands(*(entry.name for entry in entries)))
        yield Message(t"Only permissions keep {size}. To see how to remove such directories: {removal}")


def _advise_review(usage: DirectoryUsage) -> Iterator[Line]:
    """Print only a dry run: the administrator alone knows whether a guess is wrong."""
    entry = max(usage.entries, key=lambda entry: entry.guessed)
    review = ctl("files", "rm", "--overrule", "--dry-run", *operands(entry.name))
    if entry.guessed:
        yield Message(t"Nodes may need guessed files. To review the guesses for an entry: {review}")
        yield "If you know that all of them are wrong, repeat that without --dry-run."
    else:
        yield Message(t"Nodes may need guessed files. To see the guesses: {ctl('files', 'unused')}")
