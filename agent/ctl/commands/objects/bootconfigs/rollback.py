"""cw-headctl bootconfigs rollback."""

from __future__ import annotations

from argparse import Namespace
from typing import Any

from agent.ctl.client.api import request
from agent.ctl.commands.objects.object_changes import wait_for_heads
from agent.ctl.commands.objects.objects import BOOTCONFIG, IMAGE, get_object, list_objects, read_warnings, report_change
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.display.blocks import Line, Verbatim
from agent.images.wire import ROLL_BACK


def roll_back(arguments: Namespace) -> CommandResult:
    """Restore what a boot configuration booted before its last change."""
    agent, doing = arguments.agent, f"roll back boot configuration {arguments.name}"
    before = get_object(agent, BOOTCONFIG, arguments.name, doing)
    images = {image["uid"]: image["name"] for image in list_objects(agent, IMAGE)}
    endpoint = ROLL_BACK.at(before.uid).query(dry_run=arguments.dry_run)
    reply = request(agent, endpoint, doing=doing, if_match=before.etag)
    rollback = reply.data
    lines: list[Line] = [f"{'This rolls' if arguments.dry_run else 'Rolled'} back {before.label}:"]
    for field, value in rollback.fields.items():
        present, former = (_format_value(field, one, images) for one in (before.fields.get(field), value))
        lines += [Verbatim(f"  {field:<9}  from {present}"), Verbatim(f"  {'':<9}  to   {former}")]
    verb = "It takes" if arguments.dry_run else "Took"
    lines += [f"{verb} {filename} from the trash." for filename in rollback.restored]
    fields = {**before.fields, **rollback.fields, "restored": rollback.restored}
    result = report_change(fields, lines, read_warnings(reply), changed=not arguments.dry_run)
    return wait_for_heads(agent, BOOTCONFIG, result) if arguments.wait and result.changed else result


def _format_value(field: str, value: Any, images: dict[str, str]) -> str:
    if isinstance(value, dict):
        return str(value["filename"])
    return (images.get(value, value) if field == "image" else value) or "-"
