"""The subcommands and options of `cw-headctl bootconfigs`."""

from argparse import ArgumentParser

from agent.ctl.commands.objects.bootconfigs.history import list_versions
from agent.ctl.commands.objects.bootconfigs.listing import list_bootconfigs
from agent.ctl.commands.objects.bootconfigs.rollback import roll_back
from agent.ctl.commands.objects.options import FILE_HELP, add_commands, add_field, add_flag
from agent.ctl.commands.objects.records import BOOTCONFIG
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command

_BOOT_STYLES = ("rwram", "roram", "iscsi", "next", "disked", "sanboot", "live")


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl bootconfigs` alone lists the boot configurations."""
    set_command(parser, list_bootconfigs, scope="one head")
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_bootconfigs, "List the boot configurations", scope="one head")
    add_commands(commands, BOOTCONFIG, _add_fields)
    history = add_command(
        commands, "history", list_versions, "List the last versions, and what each changed", scope="one head"
    )
    history.add_argument("name", metavar="BOOTCONFIG", help="its name or its uid")
    summary = "Roll back the last change of kernel, initramfs, image and cmdline; repeat to undo the rollback"
    rollback = add_command(commands, "rollback", roll_back, summary, scope="one head")
    rollback.add_argument("name", metavar="BOOTCONFIG", help="its name or its uid")
    rollback.add_argument("--to", type=int, metavar="N", help="go to this version of the history instead")
    rollback.add_argument("--dry-run", action="store_true", help="only show what would change")
    rollback.add_argument("--wait", action="store_true", help="wait until all heads serve the previous files")


def _add_fields(parser: ArgumentParser) -> None:
    add_field(parser, "image", "IMAGE", "the name or the uid of the image that it boots")
    add_field(parser, "kernel", "FILE", f"the kernel; {FILE_HELP}")
    add_field(parser, "initramfs", "FILE", "the initramfs, in the same way", "--initrd")
    add_field(parser, "cmdline", "TEXT", "the kernel's command line")
    add_field(parser, "boot_style", "STYLE", f"one of {', '.join(_BOOT_STYLES)}", choices=_BOOT_STYLES)
    add_flag(parser, "frozen", "protect it from changes and removal")
