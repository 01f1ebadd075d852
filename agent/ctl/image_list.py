"""cw-headctl images ls."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace, _SubParsersAction

from agent.ctl.objects import IMAGE, format_size, list_objects
from agent.ctl.parser import add_command, set_command
from agent.ctl.result import CommandResult


def add_commands(parser: ArgumentParser, commands: _SubParsersAction[ArgumentParser]) -> None:
    """Add `ls`, which is also what `cw-headctl images` alone does."""
    set_command(parser, list_images, scope="one head")
    add_command(commands, "ls", list_images, "List the images", scope="one head")


def list_images(arguments: Namespace) -> CommandResult:
    """List the images."""
    images = list_objects(arguments.agent, IMAGE)
    rows = [(image["name"], format_size(image.get("content"))) for image in images]
    return CommandResult(images, ("name", "size"), rows, [] if images else ["There is no image."])
