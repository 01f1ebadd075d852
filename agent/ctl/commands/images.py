"""cw-headctl images."""

from __future__ import annotations

from argparse import ArgumentParser

from agent.ctl import image_list
from agent.ctl.parser import add_subcommands


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl images` alone lists the images."""
    commands = add_subcommands(parser, required=False)
    image_list.add_commands(parser, commands)
