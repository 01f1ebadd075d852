"""Recognizes a menu by its content, as a pattern for `grep -Pz`.

After `chain`, `source` or `CONFIG`, a menu can have any name. The texts beside it may have keys, so the pattern must
not match a configuration file or a script. The tests run each example through grep.
"""

from typing import NamedTuple


class BootLoader(NamedTuple):
    """The common commands of a boot loader, as Perl regular expressions that ignore case."""

    commands: tuple[str, ...]
    """They count with one argument, or with a path. See `_ARGUMENTS`."""
    lines: tuple[str, ...]
    """The beginnings of further lines."""
    menus: tuple[str, ...]
    """Examples that match."""
    others: tuple[str, ...]
    """Similar texts that do not."""


PXELINUX = BootLoader(
    commands=("append", "kernel", "linux", "initrd", "com32", "config", r"(menu\h+)?include"),
    lines=(r"(default|ui)\h.*(=|\.c32)",),
    menus=("KERNEL vmlinuz", "APPEND root=live:a quiet", "COM32 linux.c32", "MENU INCLUDE gpu", "UI menu.c32"),
    others=("kernel = a/b", "kernel.panic=1", "Linux is on all nodes", 'include "/etc/rndc.key";', "default gpu"),
)
IPXE = BootLoader(
    commands=("chain", "img[a-z]+", "sanboot"),
    lines=("#![ig]pxe",),
    menus=("#!ipxe", "chain --autofree nodes/${mac}", "imgexec gpu", "sanboot http://head/gpu.iso"),
    others=("chain input {", "# chain gpu", "#!/bin/sh\nchain gpu"),
)
GRUB = BootLoader(
    commands=("(linux|initrd)(16|efi)", "multiboot2?", "chainloader", "configfile"),
    lines=(r"menuentry\s", r"set\h+\w+=.*[./]\w", r"loopback\h+(-\S+\h+)?\S+\h+[\x22\x27]?[(/$]"),
    menus=("menuentry 'GPU' {", "set image=gpu.img", "loopback a /a.iso", "chainloader +1", "source $prefix/gpu"),
    others=("set password ENC a/b==", "loopback 0 10.0.0.1/32", "source Loopback0", "source /opt/env\nTOKEN=a"),
)
"""GRUB also has `source`. See `_GRUB_SOURCE`."""
BOOT_LOADERS = (PXELINUX, IPXE, GRUB)

_CR_ENDS_LINES = "(*ANYCRLF)"
_IS_NO_SCRIPT = r"\A(?!#! ?/)"
_COMMAND_START = r"(?s:.*)(^|; *then |; *else )[\t \xef\xbb\xbf]*"
"""Skips to the start of any line or branch, and over a byte order mark."""
_ONE_ARGUMENT = r"[^\s;]+\h*$"
_PATH_OR_VALUE = r"(?!\S+;$).*([/=$]|\.\w)"
_ARGUMENTS = rf"\h+(?![\h=:])({_ONE_ARGUMENT}|{_PATH_OR_VALUE})"
"""That leaves out most prose, `kernel = x`, and `include x;`."""
_COMMANDS = "|".join(command for loader in BOOT_LOADERS for command in loader.commands)
_LINES = "|".join(line for loader in BOOT_LOADERS for line in loader.lines)
_SETS_ENVIRONMENT = r"(?s:.*)^(export )?(?-i:[A-Z_]+)="
_GRUB_SOURCE = rf"(?!{_SETS_ENVIRONMENT}){_COMMAND_START}source\h+\S*[./$]"
"""A shell's file of variables may have `source` too."""

BOOT_TEXT = (
    rf"{_CR_ENDS_LINES}(?im){_IS_NO_SCRIPT}({_COMMAND_START}({_LINES}|({_COMMANDS}){_ARGUMENTS})|{_GRUB_SOURCE})"
)
