"""The commands with which root lets the agent read menus.

They set an ACL, because the group often belongs to a daemon, and others must not read a key in a menu.
"""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from agent.base.host.accounts import GROUP_NAMES
from agent.base.text.advice import Command, command
from agent.config.system_files import AGENT_USER
from agent.files.references.match.menus import MENU_REGEX

_SETFACL = ("setfacl", "-m", f"u:{AGENT_USER}:rX")
_FIND = ("env", "LC_ALL=C", "find")
"""In a UTF-8 locale, no regular expression matches a name in another encoding."""
_IS_MENU = ("-regextype", "egrep", "-iregex", MENU_REGEX)
_COMMAND_START = r"(?s:.*)(^|; *then |; *else )[\t \xef\xbb\xbf]*"
"""Skips to the start of any line or branch, and over a byte order mark."""
_BOOTS = (
    r"#![ig]pxe|menuentry\s|(default|ui)\h.*(=|\.c32)|set\h+\w+=.*[./]\w"
    r"|loopback\h+(-\S+\h+)?\S+\h+[\x22\x27]?[(/$]"
    r"|(append|kernel|com32|(linux|initrd)(16|efi)?|multiboot2?|chain(loader)?|sanboot|img[a-z]+|config(file)?"
    r"|(menu\h+)?include)"
    r"\h+(?![\h=:])([^\s;]+\h*\r?$|(?!\S+;\r?$).*([/=$]|\.\w))"
)
"""A command with one argument or with a path. That leaves out most prose, `kernel = x`, and `include x;`."""
_SOURCES = r"source\h+\S*[./$]"
_SETS_ENVIRONMENT = r"(?s:.*)^(export )?(?-i:[A-Z_]+)="
_BOOT_TEXT = rf"(?im)\A(?!#! ?/)({_COMMAND_START}({_BOOTS})|(?!{_SETS_ENVIRONMENT}){_COMMAND_START}{_SOURCES})"
"""After `chain`, `source` or `CONFIG`, a menu can have any name, so only its content tells. For `grep -Pz`.

A script is no menu. Neither is a shell's file of variables, which may have `source` too.
"""
_TFTP_GROUPS = ("tftp", "dnsmasq")
"""Any other group may open far more than a TFTP root."""


def grant_paths(paths: Sequence[Path]) -> Command:
    """Open these files and directories, and nothing in them."""
    return command(*_SETFACL, *paths, root=True)


def grant_files_in(directory: Path, *, only_menus: bool) -> Command:
    """Open the files directly in a directory."""
    tests = _IS_MENU if only_menus else ()
    return command(*_FIND, directory, "-maxdepth", "1", "-type", "f", *tests, "-exec", *_SETFACL, "{}", "+", root=True)


def grant_menus_below(directory: Path) -> Command:
    """Open the menus at any depth, and the directories that lead to a menu, a link or a mount point.

    A menu has the name of one, or is a text of up to 1 MiB with a command of a boot loader.
    The agent cannot name them, because it cannot look inside. find follows no link. It enters no mount, no chroot,
    nothing hidden, and no `etc`: the `*.conf` in the overlay of a node are no menus, and must keep their modes.
    """
    is_chroot = ("-type", "d", "-exec", "test", "-e", "{}/usr", "-a", "-e", "{}/etc", "-a", "-e", "{}/bin", ";")
    skip = ("(", "-name", ".*", "-o", "-name", "etc", "-o", *is_chroot, ")", "-prune")
    is_mount = ("-type", "d", "-exec", "mountpoint", "-q", "{}", ";", "-prune")
    open_if_text = ("(", "-exec", "grep", "-Iq", ".", "{}", ";", "-exec", *_SETFACL, "{}", "+", "-o", "-true", ")")
    is_menu = ("(", *_IS_MENU, "-o", "-size", "-1025k", "-exec", "grep", "-Pzq", _BOOT_TEXT, "{}", ";", ")")
    is_goal = ("(", *is_mount, "-o", "-type", "l", "-o", "-type", "f", *is_menu, *open_if_text, ")")
    # The length ends the loop, because find would replace a `{}` in the name of the directory.
    script = f'for p; do while p=${{p%/*}}; [ ${{#p}} -gt $0 ]; do {" ".join(_SETFACL)} "$p"; done; done'
    open_parents = ("-exec", "sh", "-c", script, str(len(os.fsencode(directory))), "{}", "+")
    return command(*_FIND, directory, "-mindepth", "1", *skip, "-o", *is_goal, *open_parents, root=True)


def find_tftp_group(path: Path) -> str | None:
    """Return the group of a path, if it is that of a TFTP server, and the agent is not in it. Blocks."""
    with suppress(OSError):
        gid = path.stat().st_gid
        if gid not in os.getgroups() and (name := GROUP_NAMES.get_blocking(gid)) in _TFTP_GROUPS:
            return name
    return None
