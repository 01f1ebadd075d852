"""The output of files references, missing and accept-empty."""

from __future__ import annotations

from collections.abc import Iterator

from agent.base.text.advice import Message, command, ctl
from agent.base.text.formatting import join_some
from agent.ctl.commands.files.results import MissingFiles, References
from agent.ctl.display.blocks import Block, Line, Prose, Table
from agent.ctl.display.formats import format_count
from agent.files.wire import FileReferrer, MissingMeta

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
