"""The output of files references, missing, accept-empty and usage."""

from __future__ import annotations

from collections.abc import Iterator

from agent.base.advice import Message, command, ctl
from agent.base.formatting import format_bytes, join_some
from agent.ctl.commands.files.results import MissingFiles, References
from agent.ctl.display.blocks import Block, Line, Prose, Table
from agent.ctl.display.formats import format_count
from agent.files.wire import FileReferrer, MissingMeta
from agent.images.wire import StoreUsage

_REFERENCE_COLUMNS = ("file", "object", Prose("field"))


def references(found: References) -> Iterator[Block]:
    """Render the references. The column `guess` appears only if there is one."""
    if not found.referrers:
        yield f"No object refers to {found.filename or 'any file'}."
    elif any(referrer.guess for referrer in found.referrers):
        rows = [(*_reference_row(referrer), "yes" if referrer.guess else "no") for referrer in found.referrers]
        yield Table((*_REFERENCE_COLUMNS, "guess"), rows)
    else:
        yield Table(_REFERENCE_COLUMNS, list(map(_reference_row, found.referrers)))


def missing_files(missing: MissingFiles) -> Iterator[Block]:
    """Render the files and objects that are missing, and where to get them."""
    meta = missing.meta
    yield Table(_REFERENCE_COLUMNS, list(map(_reference_row, missing.files)))
    if not missing.files and not missing.damaged:
        yield f"Every file that an object refers to is in the store ({meta['referenced']})."
    yield from _count_missing(meta)
    # A file has a row for each reference, but only one line.
    incomplete = [file for file in missing.files if file.found is not None]
    yield from dict.fromkeys(f"Incomplete: {file.filename} {file.problem}." for file in incomplete)
    if missing.damaged:
        yield Message("Damaged: {}. To see why: {}", join_some(missing.damaged), ctl("files", "verify"))
    for reference in meta["missing_objects"]:
        yield f"Boot configuration {reference.name} names {reference.kind} {reference.target}, which does not exist."


def empty_accepted(kind: str) -> Iterator[Block]:
    """Render the confirmation that the platform has no files of a kind."""
    yield f"Confirmed: no {kind} of the platform refer to a file. This ends when one does."


def disk_usage(usage: StoreUsage) -> Iterator[Block]:
    """Render the shares of the disk, and the commands that list what can be freed."""
    shares = {
        "booted": usage.booted,
        "unused images": usage.unused_images,
        "unused files": usage.unused_files,
        "kept": usage.kept,
        "trash": usage.trash,
    }
    uses: list[tuple[str, int | None, int]] = [(name, share.files, share.bytes) for name, share in shares.items()]
    uses += [("other", None, usage.other), ("free", None, usage.free)]
    rows = [(name, files, format_bytes(size), f"{size / max(usage.size, 1):.1%}") for name, files, size in uses]
    yield Table(("use", "files", "size", "of disk"), rows)
    in_store = sum(share.bytes for share in shares.values())
    yield f"The store has {format_bytes(in_store)} on a disk of {format_bytes(usage.size)}."
    if usage.unused_images.files:
        yield Message("To see the unused images: {}", ctl("images", "ls", "--unused"))
    if usage.unused_files.files:
        yield Message("To see the unused files: {}", ctl("files", "unused"))
    if usage.trash.files:
        yield Message("To see the trash: {}", ctl("files", "trash"))


def _count_missing(meta: MissingMeta) -> Iterator[Line]:
    here = meta["missing"]
    everywhere = meta["missing_everywhere"]
    referenced = meta["referenced"]
    unknown = meta.get("unknown_elsewhere", 0)
    if here:
        yield (
            f"Missing here: {here} of {format_count(referenced, 'file')} that objects refer to. "
            f"Missing on every head: {everywhere}. Nodes that boot from this head need them."
        )
    if unknown:
        yield Message("A head that did not answer may have {} of them. See: {}", unknown, ctl("status"))
    if available := here - everywhere - unknown:
        yield Message("Other heads have {} of them. To see which, and how to get them: {}", available, ctl("status"))
    if here and here == referenced:
        yield Message("None of them is there. Is the store's file system mounted? Run: {}", command("findmnt"))


def _reference_row(referrer: FileReferrer) -> tuple[str, str, str]:
    path = " -> ".join([referrer.field, *referrer.through])
    return referrer.filename, f"{referrer.kind} {referrer.name or referrer.uid}", path
