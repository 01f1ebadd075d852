"""The output of files references, missing and accept-empty."""

from collections import Counter
from collections.abc import Hashable, Iterator

from agent.base.text.advice import Message, command, ctl
from agent.base.text.formatting import join_some
from agent.ctl.commands.files.kept_views import file_line
from agent.ctl.commands.files.results import MissingFiles, References
from agent.ctl.display.blocks import Block, Line, Prose, Table
from agent.ctl.display.formats import format_count
from agent.files.wire import FileReferrer, MissingMeta

_REFERENCE_COLUMNS = ("file", "object", Prose("field"))
_MAX_EQUAL = 20
"""Of more equal references to a file than these, a terminal shows only examples."""
_EXAMPLES = 3


def references(found: References) -> Iterator[Block]:
    """Render the references. The column `guess` appears only if there is one."""
    if not found.referrers:
        yield f"No object refers to {found.filename or 'any file'}."
    elif any(referrer.guess for referrer in found.referrers):
        rows = [(*_reference_row(referrer), "yes" if referrer.guess else "no") for referrer in found.referrers]
        yield Table((*_REFERENCE_COLUMNS, "guess"), rows)
    else:
        yield Table(_REFERENCE_COLUMNS, list(map(_reference_row, found.referrers)))


def references_for_terminal(found: References) -> Iterator[Block]:
    """Shorten the references of one kind to one file. A TFTP root may have a menu for each of thousands of nodes."""
    counts = Counter(map(_group_of, found.referrers))
    seen = Counter[Hashable]()
    shown = []
    omitted = Counter[str]()
    for referrer in found.referrers:
        group = _group_of(referrer)
        seen[group] += 1
        if counts[group] <= _MAX_EQUAL or seen[group] <= _EXAMPLES:
            shown.append(referrer)
        else:
            omitted[referrer.filename] += 1
    yield from references(References(shown, found.filename))
    for filename, count in omitted.items():
        yield file_line(f"Not shown: {count} more such references to {filename}")
    if omitted:
        yield "A pipe and --json get all."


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
        yield Message(t"Damaged: {join_some(missing.damaged)}. To see why: {ctl('files', 'verify')}")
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
        yield Message(t"If one was renamed or moved within the store, look for it in: {ctl('files', 'unused')}")
    if unknown:
        yield Message(t"A head that did not answer may have {unknown} of them. See: {ctl('status')}")
    if available := here - everywhere - unknown:
        yield Message(t"Other heads have {available} of them. To see which, and how to get them: {ctl('status')}")
    if here and here == referenced:
        yield Message(t"None of them is there. Is the store's file system mounted? Run: {command('findmnt')}")


def _group_of(referrer: FileReferrer) -> Hashable:
    """A host file counts with the start of its path, so that the menus in /srv/tftp do not hide /etc/fstab."""
    name = referrer.name or ""
    place = tuple(name.split("/")[:3]) if name.startswith("/") else ()
    return referrer.filename, referrer.kind, referrer.guess, place


def _reference_row(referrer: FileReferrer) -> tuple[str, str, str]:
    path = " -> ".join([referrer.field, *referrer.through])
    return referrer.filename, f"{referrer.kind} {referrer.name or referrer.uid}", path
