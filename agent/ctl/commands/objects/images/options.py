"""cw-headctl images."""

from __future__ import annotations

from argparse import ArgumentParser

from agent.ctl.commands.objects.images import image_list, image_prune
from agent.ctl.commands.objects.object_changes import FIELD_PREFIX, add_checksum_option
from agent.ctl.commands.objects.object_commands import FILE_HELP, add_commands, add_field, add_flag
from agent.ctl.commands.objects.objects import IMAGE
from agent.ctl.commands.shared.declaration import add_subcommands


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl images` alone lists the images."""
    commands = add_subcommands(parser, required=False)
    image_list.add_commands(parser, commands)
    adding, setting = add_commands(commands, IMAGE, _add_fields)
    add_checksum_option(adding, setting)
    adding.add_argument(f"{FIELD_PREFIX}content", metavar="FILE", help=f"the packed image; {FILE_HELP}")
    add_field(setting, "content", "FILE", f"the new packed image; {FILE_HELP}")
    image_prune.add_commands(commands)


def _add_fields(parser: ArgumentParser) -> None:
    add_field(parser, "parent", "IMAGE", "its parent image, which then counts as used")
    add_field(parser, "distro", "DISTRO", "the uid of its distribution")
    add_flag(parser, "frozen", "protect it from changes and removal")
