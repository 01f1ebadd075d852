"""cw-headctl bootconfigs."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from agent.ctl.objects import BOOTCONFIG, IMAGE, format_size, list_objects
from agent.ctl.parser import add_command, add_subcommands, set_command
from agent.ctl.result import CommandResult

_COLUMNS = ("name", "image", "kernel", "initramfs", "style", "cmdline")


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl bootconfigs` alone lists the boot configurations."""
    set_command(parser, list_bootconfigs, scope="one head")
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_bootconfigs, "List the boot configurations", scope="one head")


def list_bootconfigs(arguments: Namespace) -> CommandResult:
    """List the boot configurations, each with the name of its image."""
    bootconfigs = list_objects(arguments.agent, BOOTCONFIG)
    names = {image["uid"]: image["name"] for image in list_objects(arguments.agent, IMAGE)}
    rows = [
        (
            one["name"],
            names.get(one["image"], f"{one['image']} (deleted)") if one.get("image") else None,
            format_size(one.get("kernel")),
            format_size(one.get("initramfs")),
            one["boot_style"],
            one["cmdline"] or None,
        )
        for one in bootconfigs
    ]
    return CommandResult(bootconfigs, _COLUMNS, rows, [] if rows else ["There is no boot configuration."])
