"""cw-headctl files."""

from __future__ import annotations

import os
from argparse import ArgumentParser, Namespace
from collections import Counter
from collections.abc import Sequence
from typing import Any

from agent.base.advice import Message, command, ctl, operands
from agent.base.formatting import format_bytes, join_some
from agent.copies.wire import LIST_MISSING
from agent.ctl.client.api import ApiResponse, decode, request
from agent.ctl.client.progress import show_progress
from agent.ctl.commands.files import file_copies
from agent.ctl.commands.files.kept_files import about, format_dangling, format_kept, format_overruled
from agent.ctl.commands.files.plan_requests import send_plan
from agent.ctl.commands.files.store_usage import show_usage
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.commands.shared.confirmed_plan import accepts_plan, check_plan_not_grown
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.display.blocks import Line, Prose, age
from agent.ctl.display.errors import CliError, ExitStatus, degraded_if
from agent.ctl.display.formats import format_count
from agent.files.wire import (
    ACCEPT_EMPTY,
    EMPTY_TRASH,
    EMPTY_TRASH_PLANNED,
    LIST_REFERENCES,
    LIST_TRASH,
    LIST_UNUSED,
    REMOVE_FILES,
    REMOVE_UNUSED,
    RESTORE_FILES,
    SEARCH_PROGRESS,
    AcceptEmptyRequest,
    FileReferrer,
    KeptFile,
    RemovalMeta,
    RemoveFilesRequest,
    RestoreFilesRequest,
    StoredFile,
    Totals,
    TrashEntry,
    TrashMeta,
    UnusedMeta,
)

_Removal = ApiResponse[list[StoredFile], RemovalMeta]
_FILE_COLUMNS = ("file", "kind", "size", "modified", Prose("reason"))
_REFERENCE_COLUMNS = ("file", "object", Prose("field"))
_TRASH_COLUMNS = ("file", "size", "removed")


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl files` alone lists the unused files."""
    set_command(parser, list_unused)
    commands = add_subcommands(parser, required=False)
    add_command(commands, "unused", list_unused, "List the unused files, and why others are kept")
    summary = "Move unused files to the trash: all, or only those named; status 3 if some were kept"
    removal = add_command(commands, "rm", remove, summary, changes=True)
    removal.add_argument("filename", metavar="FILE", nargs="*", help="a name as `cw-headctl files unused` lists it")
    removal.add_argument("--dry-run", action="store_true", help="only show what would be removed")
    removal.add_argument(
        "--force", action="store_true", help="remove the files even if their number looks like a mistake"
    )
    removal.add_argument(
        "--overrule", action="store_true", help="remove the named files or directories even if a guess keeps them"
    )
    references = add_command(commands, "references", list_references, "List which objects refer to which files")
    references.add_argument("filename", metavar="FILE", nargs="?", help="only this file")
    summary = "List missing or corrupt files, and missing images; status 3 if there are any"
    add_command(commands, "missing", list_missing, summary)
    file_copies.add_commands(commands)
    summary = "Confirm that the platform intentionally has no files of a kind"
    empty = add_command(commands, "accept-empty", accept_empty, summary, scope="this head", changes=True, root=True)
    empty.add_argument("kind", choices=("images", "bootconfigs", "repos"), help="the kind without files")

    add_command(commands, "usage", show_usage, "Show disk usage: booted files, unused files, and the trash")
    add_command(commands, "trash", list_trash, "List the removed files that can be restored")
    summary = "Restore removed files; status 3 if some were not restored"
    restoration = add_command(commands, "restore", restore, summary, changes=True)
    restoration.add_argument(
        "filename", metavar="FILE", nargs="+", help="a name as `cw-headctl files trash` lists it, or a directory"
    )
    restoration.add_argument("--slot", help="of several copies with one name, the one in this slot (default: newest)")
    summary = "Delete everything in the trash permanently; status 3 if an error keeps a file"
    emptying = add_command(commands, "empty-trash", empty_trash, summary, scope="this head", changes=True)
    emptying.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
    emptying.add_argument("--force", action="store_true", help="do not check whether an object refers to the files")


def list_unused(arguments: Namespace) -> CommandResult:
    """List the unused files, and the unreferenced ones that stay, with the reason."""
    doing = "list the unused files"
    with show_progress(arguments.agent, SEARCH_PROGRESS, doing):
        reply = request(arguments.agent, LIST_UNUSED, doing=doing)
    files, meta = reply.data, reply.meta
    data = {"unused": reply.raw_data, "kept": reply.raw_meta["kept"], "skipped": reply.raw_meta["skipped"]}
    data |= _select_details(reply, "kept_groups", "unsearched")
    summary = Message("{}. To remove: {}", _format_total(meta), ctl("files", "rm")) if files else "No file is unused."
    return CommandResult(data, _FILE_COLUMNS, _file_rows(files), [summary, *format_kept(meta)])


def remove(arguments: Namespace) -> CommandResult:
    """Move files to the trash. Degraded if a named or a planned file stays, or if an error keeps an unused one."""
    doing = (
        f"remove {format_count(len(arguments.filename), 'file')}" if arguments.filename else "remove the unused files"
    )
    if arguments.overrule and not arguments.filename:
        raise CliError(f"cannot {doing}: --overrule needs the names of the files or directories", ExitStatus.USAGE)
    reply = _request_removal(arguments, doing, dry_run=True)
    due = {file.filename for file in reply.data}
    if due:
        plan = _plan_removal(arguments, doing, reply)
        if arguments.dry_run:
            return plan
        confirm(arguments, doing, plan)
        reply = _remove_confirmed(arguments, doing, reply)
    files, meta = _largest_first(reply.data), reply.meta
    failed = any(file.failed for file in meta["kept"])
    lines = [about(f"Removed {file.filename}, {format_bytes(file.size)}") for file in files]
    lines += format_kept(meta, named=bool(arguments.filename))
    lines += format_dangling(meta, "now lead")
    if files:
        undo, free = ctl("files", "restore", *operands(files[0].filename)), ctl("files", "empty-trash")
        lines.append(Message("In the trash: {}. To restore one: {}", _format_total(meta), undo))
        lines.append(Message("The space is freed when the trash expires. To free it now: {}", free))
    elif failed:
        lines.append("Nothing would be removed." if arguments.dry_run else "Nothing was removed.")
    elif not arguments.filename:
        lines.append("Nothing to remove.")
    stays = [file for file in meta["kept"] if arguments.filename or file.filename in due]
    data = {"removed": reply.raw_data, "kept": reply.raw_meta["kept"], **_select_details(reply, "dangling")}
    status = degraded_if(stays or (failed and not arguments.dry_run))
    return CommandResult(data, lines=lines, exit_status=status, changed=bool(files))


def _remove_confirmed(arguments: Namespace, doing: str, shown: _Removal) -> _Removal:
    """Remove the files that were shown. The result also has the files that the plan keeps."""
    if not accepts_plan(shown):
        if not arguments.yes:
            check_plan_not_grown(
                doing, shown.raw_data, _request_removal(arguments, doing, dry_run=True).raw_data, "filename"
            )
        return _request_removal(arguments, doing, dry_run=False)
    endpoint = REMOVE_FILES.query(**_select_flags(arguments, dry_run=False))
    with show_progress(arguments.agent, SEARCH_PROGRESS, doing):
        parts = send_plan(arguments.agent, endpoint, shown, ("filename", "modified"), doing=doing)
    result, *others = parts
    for other in others:
        result.raw_data += other.raw_data
        for name in ("files", "bytes", "kept", "kept_total"):
            result.raw_meta[name] += other.raw_meta[name]
    for name in ("kept", "kept_total"):
        result.raw_meta[name] += shown.raw_meta[name]
    result.raw_meta["dangling"] = [link for part in parts for link in part.raw_meta.get("dangling", ())]
    result.raw_meta["kept_groups"] = shown.raw_meta.get("kept_groups", [])
    return result


def _select_details(reply: ApiResponse[Any, Any], *more: str) -> dict[str, Any]:
    """Return what the search could not know, if anything. An agent before 0.5.0 does not tell."""
    return {name: reply.raw_meta[name] for name in (*more, "unread", "unasked") if reply.raw_meta.get(name)}


def _select_flags(arguments: Namespace, *, dry_run: bool) -> dict[str, bool]:
    return {"dry_run": dry_run, "force": arguments.force and not dry_run, "overrule": arguments.overrule}


def _request_removal(arguments: Namespace, doing: str, *, dry_run: bool) -> _Removal:
    flags = _select_flags(arguments, dry_run=dry_run)
    with show_progress(arguments.agent, SEARCH_PROGRESS, doing):
        if not arguments.filename:
            return request(arguments.agent, REMOVE_UNUSED.query(**flags), doing=doing)
        body = RemoveFilesRequest(frozenset(_resolve(arguments, name) for name in arguments.filename))
        return request(arguments.agent, REMOVE_FILES.query(**flags), body, doing=doing)


def _resolve(arguments: Namespace, name: str) -> str:
    """Return the absolute path if `./NAME` or `../NAME` exists here. Other names are relative to the store."""
    if arguments.agent.head or not name.startswith(("./", "../")) or not os.path.exists(name):
        return name
    return os.path.join(os.path.realpath(os.path.dirname(name)), os.path.basename(name))


def _plan_removal(arguments: Namespace, doing: str, reply: _Removal) -> CommandResult:
    """Return the plan. Raises CliError if it looks like a mistake, unless --force or --dry-run is given."""
    data = {"removed": reply.raw_data, "kept": reply.raw_meta["kept"], **_select_details(reply, "dangling")}
    meta = reply.meta
    lines = format_kept(meta, named=bool(arguments.filename))
    lines += format_dangling(meta, "would lead")
    lines += format_overruled(meta)
    data |= _select_details(reply, "overruled")
    lines.append(Message("{} would go to the trash of {}.", _format_total(meta), arguments.agent.head_name))
    doubt = meta.get("refused")
    if doubt and not arguments.force:
        if not arguments.dry_run:
            raise CliError(f"cannot {doing}: {doubt} To see the files, add --dry-run. To remove them, add --force")
        data["refused"] = doubt
        lines.append(f"Without --force this is refused: {doubt}")
    files = reply.data
    due = frozenset(() if "refused" in data else ((file.filename, file.modified) for file in files))
    return CommandResult(data, _FILE_COLUMNS, _file_rows(files), lines, to_confirm=due)


def list_references(arguments: Namespace) -> CommandResult:
    """List which objects refer to which files, or to one file."""
    filename = _resolve(arguments, arguments.filename) if arguments.filename else None
    reply = request(arguments.agent, LIST_REFERENCES.query(filename=filename), doing="list the references")
    lines = [] if reply.raw_data else [f"No object refers to {arguments.filename or 'any file'}."]
    rows = _reference_rows(reply.data)
    if not any(one.guess for one in reply.data):
        return CommandResult(reply.raw_data, _REFERENCE_COLUMNS, rows, lines)
    rows = [(*row, "yes" if one.guess else "no") for row, one in zip(rows, reply.data, strict=True)]
    return CommandResult(reply.raw_data, (*_REFERENCE_COLUMNS, "guess"), rows, lines)


def list_missing(arguments: Namespace) -> CommandResult:
    """List the files that are not in the store or incomplete, and the objects that are gone. Degraded if any is."""
    reply = request(arguments.agent, LIST_MISSING, doing="list the missing files")
    files, meta = reply.data, reply.meta
    missing, referenced, gone = meta["missing"], meta["referenced"], meta["missing_objects"]
    damaged = sorted(set(meta.get("damaged", ())).difference(file.filename for file in files))
    lines: list[Line] = (
        [] if files or damaged else [f"Every file that an object refers to is in the store ({referenced})."]
    )
    if missing:
        lines.append(
            f"Missing here: {missing} of {format_count(referenced, 'file')} that objects refer to. "
            f"Missing on every head: {meta['missing_everywhere']}. Nodes that boot from this head need them."
        )
    if unknown := meta.get("unknown_elsewhere", 0):
        lines.append(Message("A head that did not answer may have {} of them. See: {}", unknown, ctl("status")))
    if elsewhere := missing - meta["missing_everywhere"] - unknown:
        lines.append(
            Message("Other heads have {} of them. To see which, and how to get them: {}", elsewhere, ctl("status"))
        )
    if missing and missing == referenced:
        lines.append(Message("None of them is there. Is the store's file system mounted? Run: {}", command("findmnt")))
    lines += dict.fromkeys(f"Incomplete: {file.filename} {file.problem}." for file in files if file.found is not None)
    if damaged:
        lines.append(Message("Damaged: {}. To see why: {}", join_some(damaged), ctl("files", "verify")))
    lines += [f"Boot configuration {one.name} names {one.kind} {one.target}, which does not exist." for one in gone]
    return CommandResult(
        reply.raw_data, _REFERENCE_COLUMNS, _reference_rows(files), lines, degraded_if(files or damaged or gone)
    )


def accept_empty(arguments: Namespace) -> CommandResult:
    """Confirm that the platform has no files of one kind on purpose."""
    body = AcceptEmptyRequest(arguments.kind)
    reply = request(arguments.agent, ACCEPT_EMPTY, body, doing="confirm this")
    line = f"Confirmed: no {reply.raw_data} of the platform refer to a file. This ends when one does."
    return CommandResult(reply.raw_data, lines=[line], changed=reply.changed)


def list_trash(arguments: Namespace) -> CommandResult:
    """List the removed files that can be restored."""
    reply = request(arguments.agent, LIST_TRASH, doing="list the trash")
    files = reply.data
    lines: list[Line] = [f"{_format_sum(files)}." if files else "The trash is empty."]
    copies = Counter(file.filename for file in files)
    repeated = next((file for file in files if copies[file.filename] > 1), None)
    if repeated is None:
        return CommandResult(reply.raw_data, _TRASH_COLUMNS, _trash_rows(files), lines)
    choose = ctl("files", "restore", "--slot", repeated.slot, "--", repeated.filename)
    lines.append(Message("Of several copies with one name, the newest is restored. To choose another: {}", choose))
    rows = [(*row, file.slot) for row, file in zip(_trash_rows(files), files, strict=True)]
    return CommandResult(reply.raw_data, (*_TRASH_COLUMNS, "slot"), rows, lines)


def restore(arguments: Namespace) -> CommandResult:
    """Restore removed files. Degraded if some were not restored."""
    body = RestoreFilesRequest(tuple(arguments.filename), arguments.slot)
    reply = request(arguments.agent, RESTORE_FILES, body, doing="restore the files")
    kept = reply.envelope["kept"]
    lines = [about(f"Restored {file.filename}") for file in reply.data]
    lines += [about(f"Not restored: {file.filename}", file.message) for file in decode(kept, list[KeptFile])]
    if others := decode(reply.envelope["other_copies"], list[TrashEntry]):
        names = ", ".join(dict.fromkeys(file.filename for file in others))
        slots = ", ".join(dict.fromkeys(file.slot for file in others))
        lines.append(f"The trash has further copies of {names}, in slot {slots}. To choose one, add --slot.")
    return CommandResult(
        {"restored": reply.raw_data, "kept": kept},
        lines=lines,
        exit_status=degraded_if(kept),
        changed=bool(reply.raw_data),
    )


def empty_trash(arguments: Namespace) -> CommandResult:
    """Delete everything in the trash permanently. Degraded if an error keeps a file."""
    shown = request(arguments.agent, LIST_TRASH, doing="list the trash")
    if not (files := shown.data):
        return CommandResult({"removed": []}, lines=["The trash is empty."], changed=False)
    lines: list[Line] = [f"{_format_sum(files)} would be removed permanently. They cannot be restored."]
    plan = CommandResult({"removed": shown.raw_data}, _TRASH_COLUMNS, _trash_rows(files), lines)
    if arguments.dry_run:
        return plan
    confirm(arguments, "empty the trash", plan, word="empty")
    replies = _empty_confirmed(arguments, shown)
    removed = [file for reply in replies for file in reply.raw_data]
    raw_kept = [file for reply in replies for file in reply.envelope["kept"]]
    kept = decode(raw_kept, list[KeptFile])
    lines = [f"Deleted permanently: {_format_sum(decode(removed, list[TrashEntry]))}."]
    lines += [about(f"Not removed: {file.filename}", file.message) for file in kept]
    data = {"removed": removed}
    if kept:
        data["kept"] = raw_kept
    return CommandResult(
        data, lines=lines, exit_status=degraded_if(any(file.failed for file in kept)), changed=bool(removed)
    )


def _empty_confirmed(
    arguments: Namespace, shown: ApiResponse[list[TrashEntry], TrashMeta]
) -> list[ApiResponse[list[TrashEntry], Totals]]:
    doing, keys = "empty the trash", ("filename", "slot")
    if accepts_plan(shown):
        return send_plan(arguments.agent, EMPTY_TRASH_PLANNED.query(force=arguments.force), shown, keys, doing=doing)
    if not arguments.yes:
        check_plan_not_grown(doing, shown.raw_data, list_trash(arguments).data, *keys)
    return [request(arguments.agent, EMPTY_TRASH.query(force=arguments.force), doing=doing)]


def _file_rows(files: list[StoredFile]) -> list[tuple[Any, ...]]:
    return [
        (file.filename, file.kind, format_bytes(file.size), age(file.modified), file.reason)
        for file in _largest_first(files)
    ]


def _largest_first(files: list[StoredFile]) -> list[StoredFile]:
    return sorted(files, key=lambda file: (-file.size, file.filename))


def _reference_rows(references: Sequence[FileReferrer]) -> list[tuple[Any, ...]]:
    return [
        (one.filename, f"{one.kind} {one.name or one.uid}", " -> ".join([one.field, *one.through]))
        for one in references
    ]


def _trash_rows(files: list[TrashEntry]) -> list[tuple[Any, ...]]:
    return [(file.filename, format_bytes(file.size), age(file.removed)) for file in files]


def _format_total(meta: UnusedMeta) -> str:
    """Format the number of files in an answer, and the space that the disk gets back for them."""
    return f"{format_count(meta['files'], 'file')}, {format_bytes(meta['bytes'])}"


def _format_sum(files: list[TrashEntry]) -> str:
    return f"{format_count(len(files), 'file')}, {format_bytes(sum(file.size for file in files))}"
