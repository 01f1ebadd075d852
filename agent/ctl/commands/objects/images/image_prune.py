"""cw-headctl images prune and restore."""

from __future__ import annotations

import re
from argparse import Namespace

from agent.base.advice import Message, Text, ctl
from agent.base.argparse_internals import Subparsers
from agent.base.formatting import format_bytes, format_duration
from agent.ctl.client.api import request
from agent.ctl.commands.objects.images.image_list import UNUSED_COLUMNS, unused_rows
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.commands.shared.declaration import add_command
from agent.ctl.commands.shared.unasked_heads import format_unasked
from agent.ctl.display.errors import CliError, ExitStatus, degraded_if
from agent.ctl.display.formats import format_count
from agent.images.wire import PRUNE, UNDO_PRUNE, PruneRequest, PruneResult, RestoreImagesRequest, UndoResult


def add_commands(commands: Subparsers) -> None:
    """Add `prune` and `restore`."""
    summary = "Delete the images that have been unused for a long time; status 3 if a planned one stays"
    pruning = add_command(commands, "prune", prune, summary, scope="this head", changes=True)
    pruning.add_argument(
        "--older-than", metavar="DURATION", required=True, help="only images unused for at least this long, such as 30d"
    )
    pruning.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
    summary = "Undo a prune: restore its images and their files; status 3 if one is missing or corrupt"
    restoration = add_command(commands, "restore", restore, summary, scope="this head", changes=True)
    restoration.add_argument("prune", metavar="PRUNE", help="the id that `images prune` printed")


def prune(arguments: Namespace) -> CommandResult:
    """Show the plan, ask, and delete those images of the plan that are still unused."""
    agent, doing = arguments.agent, "prune images"
    if re.fullmatch(r"[\d.]*[1-9][\d.]*", number := arguments.older_than.strip()):  # The agent would read seconds.
        raise CliError(f"cannot {doing}: --older-than needs a unit, such as {number}d for days", ExitStatus.USAGE)
    planned = request(agent, PRUNE.query(dry_run=True), PruneRequest(arguments.older_than), doing=doing)
    plan = planned.data
    lines = [*_format_kept("Kept", plan), *format_unasked(plan.unasked)]
    if plan.younger:
        lines.append(f"Not old enough: {format_count(plan.younger, 'unused image')}.")
    if not plan.images:
        return CommandResult(planned.raw_data, lines=[*lines, "Nothing to prune."], changed=False)
    age = format_duration(plan.older_than)
    lines.append(f"Unused for {age} or more: {_format_total(plan)}.")
    shown = CommandResult(planned.raw_data, UNUSED_COLUMNS, unused_rows(plan.images), lines)
    if arguments.dry_run:
        return shown
    confirm(arguments, doing, shown)
    body = PruneRequest(arguments.older_than, {image.uid: image.revision or 0 for image in plan.images})
    try:
        reply = request(agent, PRUNE, body, doing=doing)
    except CliError as err:
        err.changed = err.code == "partly-pruned"
        raise
    result = reply.data
    lines, status = _format_kept("Not pruned:", result), degraded_if(result.kept)
    lines += format_unasked(result.unasked)
    if result.prune:
        lines += [
            Message(
                "Pruned {}. To undo it on this head: {}", _format_total(result), ctl("images", "restore", result.prune)
            ),
            Message(
                "The files cannot be removed for {}. After that, to move them to the trash: {}",
                format_duration(result.min_age),
                ctl("--all-heads", "files", "rm"),
            ),
            f"They can be restored from there for {format_duration(result.trash_ttl)}, or less if the disk gets full.",
        ]
    reply.raw_data["kept"] += planned.raw_data["kept"]
    return CommandResult(reply.raw_data, lines=lines, exit_status=status, changed=bool(result.images))


def restore(arguments: Namespace) -> CommandResult:
    """Undo a prune. Degraded if an image stays deleted, or lacks its file."""
    reply = request(arguments.agent, UNDO_PRUNE, RestoreImagesRequest(arguments.prune), doing="undo the prune")
    result = reply.data
    lines: list[Text] = [f"Restored image {image.name or image.uid}" for image in result.images]
    lines += [f"Restored {filename} from the trash" for filename in result.files]
    lines += _format_kept("Not restored:", result)
    if result.missing:
        names = ", ".join(result.missing)
        lines.append(Message("Missing or corrupt on this head: {}. To see who has them: {}", names, ctl("status")))
    status, changed = degraded_if(result.kept or result.missing), bool(result.images or result.files)
    return CommandResult(reply.raw_data, lines=lines or ["All its images exist."], exit_status=status, changed=changed)


def _format_total(result: PruneResult) -> str:
    return f"{format_count(len(result.images), 'image')}, {format_bytes(result.bytes)} to free"


def _format_kept(label: str, result: PruneResult | UndoResult) -> list[Text]:
    lines: list[Text] = []
    for image in result.kept:
        line = f"{label} {image.name or image.uid}: it {image.reason}."
        deletion = Message.from_steps(image.command_steps, image.command or "")
        lines.append(Message("{} To delete it, run: {}", line, deletion) if deletion else line)
    return lines
