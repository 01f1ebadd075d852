"""cw-headctl images ls."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from collections.abc import Sequence
from typing import Any

from msgspec.structs import asdict

from agent.base.advice import Message, Text, ctl
from agent.base.argparse_internals import Subparsers
from agent.base.formatting import format_bytes, format_duration, join_some
from agent.copies.wire import LIST_HOLDERS, FileHolders
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.objects import IMAGE, Fields, format_size, list_objects, recorded_time
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import add_command, set_command
from agent.ctl.display.blocks import Prose, age
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.formats import format_count
from agent.images.wire import LIST_UNUSED_IMAGES, LIST_USAGE, ImageUsage

UNUSED_COLUMNS = ("name", "size", "unused for", "frees")


def add_commands(parser: ArgumentParser, commands: Subparsers) -> None:
    """Add `ls`, which is also what `cw-headctl images` alone does."""
    set_command(parser, list_images, scope="one head")
    summary = "List the images, also the platform's, with what uses them; status 3 if that is not known"
    listing = add_command(commands, "ls", list_images, summary, scope="one head")
    listing.add_argument("--unused", action="store_true", help="only unused images, with the space that each frees")


def list_images(arguments: Namespace) -> CommandResult:
    """List the images. If their use is not known, the agent's own records are still an answer."""
    agent = arguments.agent
    if vars(arguments).get("unused"):
        return _list_unused(agent)
    records = list_objects(agent, IMAGE)
    images: list[tuple[Fields, ImageUsage | None]]
    try:
        reply = request(agent, LIST_USAGE, doing="tell which images are used")
    except CliError as err:
        if not err.lacks_route and err.http_status != 503:
            raise
        images, lines = [({**record, "source": "agent"}, None) for record in records], [Message("Warning: {}", err)]
        status = degraded_if(err.http_status == 503)
    else:
        by_key, uses = {("agent", record["uid"]): record for record in records}, reply.data
        images = [
            (by_key.get((use.source, use.uid), {}) | raw, use) for use, raw in zip(uses, reply.raw_data, strict=True)
        ]
        unused = sum(use.unused_for is not None for use in uses)
        hint = Message("{} of {} unused. To see them: {}", unused, len(uses), ctl("images", "ls", "--unused"))
        lines, status = [hint] if unused else [], degraded_if(None)
    holders, total = _request_holders(agent) if images else ({}, 0)
    rows = []
    for fields, use in images:
        content = fields.get("content") or {}
        filename = (use.filename if use else None) or content.get("filename")
        heads = holders.get(filename or "")
        fields["heads"] = heads and {name: uids for name, uids in asdict(heads).items() if name != "filename"}
        size = format_bytes(use.size) if use and use.size is not None else format_size(content)
        # The recorded time is the same on all heads.
        time = recorded_time(content.get("mtime")) or age(use.modified if use else None)
        copies = _format_heads(heads, total) if filename else None
        rows.append((_label(use) if use else fields["name"], size, time, _format_use(use), copies))
    columns, data = ("name", "size", "age", Prose("used by"), "copies"), [fields for fields, _ in images]
    return CommandResult(data, columns, rows, lines if images or status else ["There is no image."], status)


def _list_unused(agent: AgentEndpoint) -> CommandResult:
    reply = request(agent, LIST_UNUSED_IMAGES, doing="list the unused images")
    if not (images := reply.data):
        return CommandResult(reply.raw_data, lines=["No image is unused."])
    lines: list[Text] = [
        f"Boot configuration {image.file_booted_by} names the file of {_label(image)}."
        for image in images
        if image.file_booted_by
    ]
    lines += [
        Message(
            "To delete the platform's {}, run: {}",
            image.name or image.uid,
            Message.from_steps(image.command_steps, image.command),
        )
        for image in images
        if image.command and not image.file_booted_by
    ]
    freed = reply.meta["bytes"]
    lines.append(f"{format_count(len(images), 'unused image')}, {format_bytes(freed)} to free.")
    if any(image.source == "agent" for image in images):
        lines[-1] = Message("{} To delete the old ones: {}", lines[-1], ctl("images", "prune", "--older-than", "30d"))
    return CommandResult(reply.raw_data, UNUSED_COLUMNS, unused_rows(images), lines)


def unused_rows(images: Sequence[ImageUsage]) -> list[tuple[Any, ...]]:
    """Return the rows for `UNUSED_COLUMNS`, first those that free the most."""
    return [
        (
            _label(image),
            None if image.size is None else format_bytes(image.size),
            format_duration(image.unused_for or 0),
            format_bytes(image.frees or 0),
        )
        for image in sorted(images, key=lambda image: -(image.frees or 0))
    ]


def _label(image: ImageUsage) -> str:
    return (image.name or image.uid) + (" (platform)" if image.source == "platform" else "")


def _request_holders(agent: AgentEndpoint) -> tuple[dict[str, FileHolders], int]:
    """Return the holders of each file, if they are known, and the number of heads that store files."""
    try:
        reply = request(agent, LIST_HOLDERS, doing="ask which heads have the images")
    except CliError as err:
        if not err.lacks_route and err.http_status != 503:
            raise
        return {}, 0
    return {file.filename: file for file in reply.data}, len(reply.meta["heads"])


def _format_use(image: ImageUsage | None) -> str:
    if image is None:
        return "unknown"
    if image.unused_for is not None:
        if image.file_booted_by:
            return f"{image.file_booted_by} (only its file)"
        return f"unused for {format_duration(image.unused_for)}"
    users = ((user.name or user.uid) + (" (child)" if user.kind == "image" else "") for user in image.used_by)
    return join_some(list(dict.fromkeys(users))) or "none (frozen)"


def _format_heads(heads: FileHolders | None, total: int) -> str:
    if heads is None:
        return "unknown"
    return f"{len(heads.present)} of {total}" + (f", {len(heads.unknown)} unknown" if heads.unknown else "")
