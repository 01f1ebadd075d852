"""Says why files stay, and what the search for unused files could not know."""

from __future__ import annotations

from collections.abc import Sequence

from agent.base.advice import Message, Text, ctl, head
from agent.base.formatting import format_bytes, join_some
from agent.ctl.commands.shared.unasked_heads import format_unasked
from agent.ctl.display.blocks import Labelled, Line, Variant, Verbatim
from agent.ctl.display.formats import format_count
from agent.files.wire import KeptFile, KeptGroup, RemovalMeta, UnreadText, UnusedMeta

_MAX_REASONS = 20
"""The most files, or directories, of which the reason is shown. The rest is a number."""


def format_kept(meta: UnusedMeta, *, named: bool = False) -> list[Line]:
    """Say why files stay, and what was not read. Every file that was `named` has its line."""
    patterns = meta["unmatched_keep"]
    warnings: list[Line] = [
        *(f"Warning: `{pattern}` of [files] keep matches no file, so it protects nothing." for pattern in patterns),
        *(f"Warning: `{part}` of [files] unsearched matches no file." for part in meta.get("unmatched_unsearched", [])),
        *map(_format_unread, meta.get("unread", [])[:_MAX_REASONS]),
        *format_unasked(meta.get("unasked", [])),
    ]
    if named:
        return [*(about(f"Not removed: {file.filename}", file.message) for file in meta["kept"]), *warnings]
    groups = meta.get("kept_groups", [])
    reasons = {group.reason for group in groups}
    others = [file for file in meta["kept"] if file.reason not in reasons]
    total = meta["kept_total"] - sum(group.files for group in groups[:_MAX_REASONS])
    return [
        *_format_groups(groups[:_MAX_REASONS]),
        *_format_reasons("Kept", others, total),
        *_format_reasons("Not scanned:", meta["skipped"], len(meta["skipped"])),
        *_format_unsearched(meta.get("unsearched", [])),
        *warnings,
    ]


def format_dangling(meta: UnusedMeta, verb: str) -> list[Line]:
    """Name the links that a removal leaves without their file."""
    links = [one.link for one in meta.get("dangling", [])]
    return [about(f"Links that {verb} to nothing: {join_some(links, _MAX_REASONS)}")] if links else []


def format_overruled(meta: RemovalMeta) -> list[Line]:
    """Name each reference that a removal would overrule. An agent before 0.8.0 sends none."""
    references = meta.get("overruled", [])
    total = meta.get("overruled_total", 0)
    if not references:
        return []
    lines: list[Line] = [f"This overrules {format_count(total, 'reference')}. Go on only if each is a wrong guess:"]
    for one in references:
        where = Message(" on {}", head(one.head)) if one.head else ""
        lines.append(Labelled("  ", Message('"{}" in {}{} may refer to {}', one.word, one.place, where, one.first)))
    if total > len(references):
        lines.append(f"  and {total - len(references)} more")
    return lines


def about(file: str, reason: Text = "") -> Line:
    """Return a line about a file. A terminal keeps the part with its name whole, and does not interpret it."""
    if not reason:
        return Verbatim(file)
    return Variant(Message("{}: {}", file, reason), Verbatim(f"{file}:"), Labelled("  ", reason))


def _format_unread(text: UnreadText) -> Line:
    place = Message(" on {}", head(text.head)) if text.head else ""
    reason = Message("the text file{} {}. Only the files that it last named are kept.", place, text.explanation)
    return about(f"Warning: {text.filename}", reason)


def _format_unsearched(paths: Sequence[str]) -> list[Line]:
    if not paths:
        return []
    reason = "too large, unreadable or excluded. Protect files that only these name with [files] keep."
    return [about(f"Not fully searched for references: {join_some(paths)}", reason)]


def _format_groups(groups: Sequence[KeptGroup]) -> list[Line]:
    lines = []
    for group in groups:
        size = f", {format_bytes(group.bytes)}" if group.bytes else ""
        if group.files == 1 or not group.word:
            lines.append(about(f"Kept {join_some([group.first], total=group.files)}{size}", group.reason))
        else:
            place = Message(" on {}", head(group.head)) if group.head else ""
            cause = Message('"{}" in {}{} may refer to them, such as {}', group.word, group.place, place, group.first)
            lines.append(about(f"Kept {format_count(group.files, 'file')}{size}", cause))
    if any(group.overrule for group in groups):  # No command: only the administrator knows which guess is wrong.
        lines.append(
            "Nodes may need these files. If you know that one is unused, name it to `files rm` with --overrule."
        )
    return lines


def _format_reasons(label: str, files: list[KeptFile], total: int) -> list[Line]:
    """Return a line for each of the first files: failures, then those with a command that helps, then the largest."""
    first = sorted(files, key=lambda file: (not file.failed, not file.command, -(file.size or 0), file.filename))[
        :_MAX_REASONS
    ]
    lines = []
    for file in first:
        size = f", {format_bytes(file.size)}" if file.size else ""
        lines.append(about(f"{label} {file.filename}{size}", file.message))
    if (more := total - len(first)) > 0:
        lines.append(Message("{} {} more. To list them: {}", label, more, ctl("files", "unused", "--json")))
    return lines
