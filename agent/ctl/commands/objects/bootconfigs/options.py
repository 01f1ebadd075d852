"""cw-headctl bootconfigs."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from agent.ctl.commands.objects.boot_sets import add_sets, format_heads
from agent.ctl.commands.objects.bootconfigs.rollback import roll_back
from agent.ctl.commands.objects.file_sizes import FileSizes
from agent.ctl.commands.objects.object_changes import add_checksum_option
from agent.ctl.commands.objects.object_commands import FILE_HELP, add_commands, add_field, add_flag
from agent.ctl.commands.objects.objects import BOOTCONFIG, IMAGE, format_size, list_objects, list_with_remark
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.display.blocks import Extra

_COLUMNS = ("name", "image", "kernel", "initramfs", "style", Extra("cmdline"))
_BOOT_STYLES = ("rwram", "roram", "iscsi", "next", "disked", "sanboot", "live")


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl bootconfigs` alone lists the boot configurations."""
    set_command(parser, list_bootconfigs, scope="one head")
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_bootconfigs, "List the boot configurations", scope="one head")
    add_checksum_option(*add_commands(commands, BOOTCONFIG, _add_fields))
    summary = "Roll back the last change of kernel, initramfs, image and cmdline; repeat to undo the rollback"
    rollback = add_command(commands, "rollback", roll_back, summary, scope="one head")
    rollback.add_argument("name", metavar="BOOTCONFIG", help="its name or its uid")
    rollback.add_argument("--dry-run", action="store_true", help="only show what would change")
    rollback.add_argument("--wait", action="store_true", help="wait until all heads serve the previous files")


def _add_fields(parser: ArgumentParser) -> None:
    add_field(parser, "image", "IMAGE", "the name or the uid of the image that it boots")
    add_field(parser, "kernel", "FILE", f"the kernel; {FILE_HELP}")
    add_field(parser, "initramfs", "FILE", "the initramfs, in the same way", "--initrd")
    add_field(parser, "cmdline", "TEXT", "the kernel's command line")
    add_field(parser, "boot_style", "STYLE", f"one of {', '.join(_BOOT_STYLES)}", choices=_BOOT_STYLES)
    add_flag(parser, "frozen", "protect it from changes and removal")


def list_bootconfigs(arguments: Namespace) -> CommandResult:
    """List the boot configurations, each with its image, and the number of heads on which its set is in force."""
    bootconfigs, lines = list_with_remark(arguments.agent, BOOTCONFIG)
    names = {image["uid"]: image["name"] for image in list_objects(arguments.agent, IMAGE)}
    sets = add_sets(arguments.agent, bootconfigs)
    rows = [
        (
            one["name"],
            names.get(one["image"], f"{one['image']} (deleted)") if one.get("image") else None,
            format_size(one.get("kernel")),
            format_size(one.get("initramfs")),
            one["boot_style"],
            one["cmdline"] or None,
            *([format_heads(sets.get(one["uid"]))] if sets else []),
        )
        for one in map(FileSizes(arguments.agent, BOOTCONFIG).complete, bootconfigs)
    ]
    return CommandResult(bootconfigs, (*_COLUMNS, "in force") if sets else _COLUMNS, rows, lines)
