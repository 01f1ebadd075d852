"""cw-headctl images ls."""

from __future__ import annotations

import re
from argparse import ArgumentParser, Namespace, _SubParsersAction
from collections.abc import Sequence
from typing import Any

from agent.base.formatting import format_bytes, format_duration
from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.display.output import format_count
from agent.ctl.images.objects import IMAGE, Fields, format_size, list_objects
from agent.ctl.parser import add_command, set_command
from agent.ctl.result import CliError, CommandResult, degraded_if
from agent.ctl.screen import Prose, age

UNUSED_COLUMNS = ("name", "size", "unused for", "frees")
_MAX_USERS = 3
"""The objects that one cell names."""
_TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)")


def add_commands(parser: ArgumentParser, commands: _SubParsersAction[ArgumentParser]) -> None:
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
    records, doing = list_objects(agent, IMAGE), "tell which images are used"
    try:
        usage = request(agent, "GET", "/images/usage", doing=doing).data
    except CliError as err:
        if err.http_status not in (404, 503):
            raise
        images, lines = [{**record, "source": "agent"} for record in records], [f"Warning: {err}"]
        status = degraded_if(err.http_status == 503)
    else:
        by_key = {("agent", record["uid"]): record for record in records}
        images = [{**by_key.get((image["source"], image["uid"]), {}), **image} for image in usage]
        unused = sum(image["unused_for"] is not None for image in images)
        lines = [f"{unused} of {len(images)} unused. To see them: cw-headctl images ls --unused"] if unused else []
        status = degraded_if(None)
    total = _add_holders(agent, images)
    rows = [
        (label_image(image), _format_size(image), _format_age(image), _format_use(image), _format_heads(image, total))
        for image in images
    ]
    columns = ("name", "size", "age", Prose("used by"), "copies")
    return CommandResult(images, columns, rows, lines if images or status else ["There is no image."], status)


def _list_unused(agent: AgentEndpoint) -> CommandResult:
    reply = request(agent, "GET", "/images/unused", doing="list the unused images")
    if not (images := reply.data):
        return CommandResult(images, lines=["No image is unused."])
    lines = [
        f"Boot configuration {image['file_booted_by']} names the file of {label_image(image)}."
        for image in images
        if image["file_booted_by"]
    ]
    lines += [
        f"To delete the platform's {image['name'] or image['uid']}, run: {image['command']}"
        for image in images
        if image["command"] and not image["file_booted_by"]
    ]
    lines.append(f"{format_count(len(images), 'unused image')}, {format_bytes(reply.meta['bytes'])} to free.")
    if any(image["source"] == "agent" for image in images):
        lines[-1] += " To delete the old ones: cw-headctl images prune --older-than 30d"
    return CommandResult(images, UNUSED_COLUMNS, unused_rows(images), lines)


def unused_rows(images: Sequence[Fields]) -> list[tuple[Any, ...]]:
    """Return the rows for `UNUSED_COLUMNS`, first those that free the most."""
    return [
        (label_image(image), _format_size(image), format_duration(image["unused_for"]), format_bytes(image["frees"]))
        for image in sorted(images, key=lambda image: -image["frees"])
    ]


def label_image(image: Fields) -> str:
    """Return the name of an image, or else its uid, and mark those of the platform."""
    return str(image["name"] or image["uid"]) + (" (platform)" if image.get("source") == "platform" else "")


def _add_holders(agent: AgentEndpoint, images: Sequence[Fields]) -> int:
    """Add `heads` to each image, None if that is not known. Returns the number of heads that store files."""
    by_file, total = {}, 0
    try:
        if images:
            reply = request(agent, "GET", "/images/holders", doing="ask which heads have the images")
            by_file, total = {file.pop("filename"): file for file in reply.data}, len(reply.meta["heads"])
    except CliError as err:
        if err.http_status not in (404, 503):
            raise
    for image in images:
        image["heads"] = by_file.get(_filename(image))
    return total


def _filename(image: Fields) -> str | None:
    return image.get("filename") or (image.get("content") or {}).get("filename")


def _format_size(image: Fields) -> str | None:
    return format_size(image.get("content")) if image.get("size") is None else format_bytes(image["size"])


def _format_age(image: Fields) -> str | None:
    """Return the recorded time of the content, which is the same on all heads, or else that of the file."""
    recorded = (image.get("content") or {}).get("mtime") or ""
    return age(recorded if _TIME.fullmatch(recorded) else image.get("modified"))


def _format_use(image: Fields) -> str:
    if "used_by" not in image:
        return "unknown"
    if image["unused_for"] is not None:
        if image["file_booted_by"]:
            return f"{image['file_booted_by']} (only its file)"
        return f"unused for {format_duration(image['unused_for'])}"
    users = list(
        dict.fromkeys(
            (user["name"] or user["uid"]) + (" (child)" if user["kind"] == "image" else "") for user in image["used_by"]
        )
    )
    more = f" and {len(users) - _MAX_USERS} more" if len(users) > _MAX_USERS else ""
    return ", ".join(users[:_MAX_USERS]) + more or "none (frozen)"


def _format_heads(image: Fields, total: int) -> str | None:
    if not (heads := image["heads"]):
        return "unknown" if _filename(image) else None
    unknown = f", {len(heads['unknown'])} unknown" if heads["unknown"] else ""
    return f"{len(heads['present'])} of {total}{unknown}"
