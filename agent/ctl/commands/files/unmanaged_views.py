"""Shows the site's files that no cleanup takes. They are never rows of a table: a script may remove those by name."""

from collections.abc import Iterator

from agent.base.text.advice import Message, ctl, operands
from agent.base.text.formatting import format_bytes
from agent.ctl.commands.files.kept_views import may_advise_removal
from agent.ctl.display.blocks import Diagnostic, Line, Verbatim
from agent.ctl.display.formats import format_count
from agent.files.wire import Caveats, UnmanagedFiles, UnusedMeta

_MAX_LISTED = 20


def find_unmanaged(meta: UnusedMeta) -> UnmanagedFiles | None:
    """Return the site's files, if there are any."""
    unmanaged = meta.get("unmanaged")
    return unmanaged if unmanaged and unmanaged["files"] else None


def format_unmanaged(meta: UnusedMeta, *, has_quorum: bool) -> Iterator[Line]:
    """Render the section of `files unused`: the largest files, and the command that removes one."""
    unmanaged = find_unmanaged(meta)
    if unmanaged is None:
        return
    yield Diagnostic(f"{_summarize(unmanaged)} The agent finds no reference, but nodes may need them:")
    shown = unmanaged["largest"][:_MAX_LISTED]
    for file in shown:
        yield Diagnostic(Verbatim(f"  {file.filename}, {format_bytes(file.size)}"))
    if more := unmanaged["files"] - len(shown):
        yield Diagnostic(Message(t"  and {more} more. To see their directories: {ctl('files', 'usage', '.')}"))
    if has_quorum:
        yield Diagnostic(_advise_removal(shown[0].filename, meta.get("caveats")))


def summarize_unmanaged(meta: UnusedMeta) -> Iterator[Line]:
    """Render the line of a cleanup."""
    if unmanaged := find_unmanaged(meta):
        yield Diagnostic(Message(t"{_summarize(unmanaged)} To see them: {ctl('files', 'unused')}"))


def _advise_removal(filename: str, caveats: Caveats | None) -> Message:
    """Without objects, a removal needs --force. A pasted command must not lift that guard."""
    if may_advise_removal(caveats):
        return Message(t"If you know that no node needs a file, name it: {ctl('files', 'rm', *operands(filename))}")
    review = ctl("files", "rm", "--dry-run", *operands(filename))
    return Message(t"If you know that no node needs a file, name it, with --force instead of --dry-run: {review}")


def _summarize(unmanaged: UnmanagedFiles) -> str:
    total = f"{format_count(unmanaged['files'], 'file')}, {format_bytes(unmanaged['bytes'])}"
    return f"Files of the site, which no cleanup takes: {total}."
