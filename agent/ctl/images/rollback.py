"""cw-headctl bootconfigs rollback."""

from __future__ import annotations

from argparse import Namespace
from contextlib import suppress
from typing import Any

from agent.ctl.agent_client import AgentEndpoint, ApiResponse, request
from agent.ctl.images.object_changes import wait_for_heads
from agent.ctl.images.objects import (
    BOOTCONFIG,
    IMAGE,
    StoredObject,
    get_object,
    list_objects,
    read_warnings,
    report_change,
)
from agent.ctl.result import CliError, CommandResult
from agent.ctl.screen import Line, Verbatim
from agent.images.wire import FILE_GONE, Rollback

_TIMEOUT = 120.0
"""Seconds. The agent reads the former kernel and initramfs."""


def roll_back(arguments: Namespace) -> CommandResult:
    """Restore what a boot configuration booted before its last change."""
    agent, doing = arguments.agent, f"roll back boot configuration {arguments.name}"
    before = get_object(agent, BOOTCONFIG, arguments.name, doing)
    images = {image["uid"]: image["name"] for image in list_objects(agent, IMAGE)}
    reply = _request(_find_head_with_files(agent, before, doing), before, doing, dry_run=arguments.dry_run)
    rollback = reply.data_as(Rollback)
    lines: list[Line] = [f"{'This rolls' if arguments.dry_run else 'Rolled'} back {before.label}:"]
    for field, value in rollback.fields.items():
        present, former = (_format_value(field, one, images) for one in (before.fields.get(field), value))
        lines += [Verbatim(f"  {field:<9}  from {present}"), Verbatim(f"  {'':<9}  to   {former}")]
    verb = "It takes" if arguments.dry_run else "Took"
    lines += [f"{verb} {filename} from the trash." for filename in rollback.restored]
    fields = {**before.fields, **rollback.fields, "restored": rollback.restored}
    result = report_change(fields, lines, read_warnings(reply), changed=not arguments.dry_run)
    return wait_for_heads(agent, BOOTCONFIG, result) if arguments.wait and result.changed else result


def _find_head_with_files(agent: AgentEndpoint, bootconfig: StoredObject, doing: str) -> AgentEndpoint:
    """A head that has joined or returned since the change lacks the former files. It gets them after the rollback."""
    try:
        _request(agent, bootconfig, doing, dry_run=True)
    except CliError as err:
        if err.code != FILE_GONE:
            raise
        for uid in request(agent, "GET", "/heads", doing=doing).data:
            with suppress(CliError):
                _request(agent.on(uid), bootconfig, doing, dry_run=True)
                return agent.on(uid)
        raise
    return agent


def _request(agent: AgentEndpoint, bootconfig: StoredObject, doing: str, *, dry_run: bool) -> ApiResponse:
    route = f"{bootconfig.route}/rollback{'?dry_run=1' if dry_run else ''}"
    return request(agent, "POST", route, doing=doing, if_match=bootconfig.etag, timeout=_TIMEOUT)


def _format_value(field: str, value: Any, images: dict[str, str]) -> str:
    if isinstance(value, dict):
        return str(value["filename"])
    return (images.get(value, value) if field == "image" else value) or "-"
