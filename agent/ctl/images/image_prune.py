"""cw-headctl images prune and restore."""

from __future__ import annotations

import re
from argparse import ArgumentParser, Namespace, _SubParsersAction

from agent.base.formatting import format_bytes, format_duration
from agent.ctl.agent_client import request
from agent.ctl.display.output import confirm, format_count
from agent.ctl.images.image_list import UNUSED_COLUMNS, unused_rows
from agent.ctl.images.objects import Fields
from agent.ctl.parser import add_command
from agent.ctl.result import CliError, CommandResult, ExitStatus, degraded_if


def add_commands(commands: _SubParsersAction[ArgumentParser]) -> None:
    """Add `prune` and `restore`."""
    summary = "Delete the images that have been unused for a long time; status 3 if a planned one stays"
    pruning = add_command(commands, "prune", prune, summary, scope="this head", changes=True)
    pruning.add_argument(
        "--older-than", metavar="DURATION", required=True, help="only images unused for so long, such as 30d"
    )
    pruning.add_argument("--dry-run", action="store_true", help="only show what would be deleted")
    summary = "Bring back the images of a prune, with their files; status 3 if an image or a file is missing"
    restoration = add_command(commands, "restore", restore, summary, scope="this head", changes=True)
    restoration.add_argument("prune", metavar="PRUNE", help="the id that `images prune` printed")


def prune(arguments: Namespace) -> CommandResult:
    """Show the plan, ask, and delete those images of the plan that are still unused."""
    agent, doing, body = arguments.agent, "prune images", {"older_than": arguments.older_than}
    if re.fullmatch(r"[\d.]*[1-9][\d.]*", number := arguments.older_than.strip()):  # The agent would read seconds.
        raise CliError(f"cannot {doing}: --older-than needs a unit, such as {number}d for days", ExitStatus.USAGE)
    plan = request(agent, "POST", "/images/prune?dry_run=1", body, doing=doing).data
    lines = _format_kept("Kept", plan)
    if plan["younger"]:
        lines.append(f"Not old enough: {format_count(plan['younger'], 'unused image')}.")
    if not plan["images"]:
        return CommandResult(plan, lines=[*lines, "Nothing to prune."], changed=False)
    age = format_duration(plan["older_than"])
    lines.append(f"Unused for {age} or more: {_format_total(plan)}.")
    shown = CommandResult(plan, UNUSED_COLUMNS, unused_rows(plan["images"]), lines)
    if arguments.dry_run:
        return shown
    confirm(arguments, doing, shown)
    body["images"] = {image["uid"]: image["revision"] for image in plan["images"]}
    try:
        result = request(agent, "POST", "/images/prune", body, doing=doing).data
    except CliError as err:
        err.changed = err.code == "partly-pruned"
        raise
    lines, status = _format_kept("Not pruned:", result), degraded_if(result["kept"])
    if result["images"]:
        lines += [
            f"Pruned {_format_total(result)}. To undo it on this head: cw-headctl images restore {result['prune']}",
            f"The files cannot be removed for {format_duration(result['min_age'])}. After that, to move them to the "
            "trash: cw-headctl --all-heads files rm",
            f"The undo finds them there for {format_duration(result['trash_ttl'])}, or less if the disk gets full.",
        ]
    result["kept"] += plan["kept"]
    return CommandResult(result, lines=lines, exit_status=status, changed=bool(result["images"]))


def restore(arguments: Namespace) -> CommandResult:
    """Undo a prune. Degraded if an image stays deleted, or lacks its file."""
    result = request(
        arguments.agent, "POST", "/images/restore", {"prune": arguments.prune}, doing="undo the prune"
    ).data
    lines = [f"Restored image {image['name'] or image['uid']}" for image in result["images"]]
    lines += [f"Restored {filename} from the trash" for filename in result["files"]]
    lines += _format_kept("Not restored:", result)
    if result["missing"]:
        lines.append(f"Not on this head: {', '.join(result['missing'])}. To see who has them: cw-headctl status")
    status, changed = degraded_if(result["kept"] or result["missing"]), bool(result["images"] or result["files"])
    return CommandResult(result, lines=lines or ["All its images exist."], exit_status=status, changed=changed)


def _format_total(result: Fields) -> str:
    return f"{format_count(len(result['images']), 'image')}, {format_bytes(result['bytes'])} to free"


def _format_kept(label: str, result: Fields) -> list[str]:
    return [
        f"{label} {image['name'] or image['uid']}: it {image['reason']}."
        + (f" To delete it, run: {image['command']}" if image["command"] else "")
        for image in result["kept"]
    ]
