"""The commands with which root lets the agent read menus.

They set an ACL, because the group often belongs to a daemon, and others must not read a key in a menu.
They change nobody else's effective access.
"""

import errno
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from agent.base.host.accounts import GROUP_NAMES
from agent.base.text.advice import Command, command
from agent.config.system_files import AGENT_USER
from agent.files.references.match.menus import MENU_REGEX
from agent.files.references.roots.boot_commands import BOOT_TEXT

_ENTRY = f"u:{AGENT_USER}:rX"
_APPLY_MASK = r"s/...\s*#effective://g"
"""For sed. The agent's entry needs a wider mask (acl(5)), so each other entry keeps only its effective rights."""
_DROP_IGNORED = r"/mask::---\sother::-*[rwx]/s/\w+:[0-9]+:...//g"
"""For sed. With an empty mask, Linux ignores the named entries, and their users have the rights of `other`."""
_GRANT = f'getfacl -acnp "$p" | sed -Ez "{_APPLY_MASK};{_DROP_IGNORED}" | setfacl --mask --set-file=- -m {_ENTRY} "$p"'
"""A line of a script. It opens `$p` with one write, and leaves a default ACL as it is."""
_GRANT_EACH = ("sh", "-c", f"for p; do {_GRANT}; done", "sh")
_FIND = ("env", "LC_ALL=C", "find")
"""In a UTF-8 locale, no regular expression matches a name in another encoding."""
_TFTP_GROUPS = ("tftp", "dnsmasq")
"""Any other group may open far more than a TFTP root."""

# The parts of find's expressions. Two in a row mean "and".
_HAS_MENU_NAME = ("-regextype", "egrep", "-iregex", MENU_REGEX)
_HAS_BOOT_COMMAND = ("-size", "-1025k", "-exec", "grep", "-Pzq", BOOT_TEXT, "{}", ";")
"""find rounds the size up, so this is at most 1 MiB."""
_IS_FILE = ("-type", "f")
_IS_LINK = ("-type", "l")
_IS_HIDDEN = ("-name", ".*")
_IS_ETC = ("-name", "etc")
"""The `*.conf` in the overlay of a node are no menus, and must keep their modes."""
_IS_CHROOT = ("-type", "d", "-exec", "test", "-e", "{}/usr", "-a", "-e", "{}/etc", "-a", "-e", "{}/bin", ";")
_IS_MOUNT_POINT = ("-type", "d", "-exec", "mountpoint", "-q", "{}", ";")
_GRANT_UPWARDS = (
    'for p; do [ ! -L "$p" ] && [ -f "$p" ] && grep -Iq . "$p" || p=${p%/*}; '
    f"while [ ${{#p}} -gt $0 ]; do {_GRANT}; p=${{p%/*}}; done; done"
)
"""A script that opens each path that is a text file, and the parents of all paths, below the top directory.

`$0` is the length of that directory's path, because find would replace a `{}` in its name.
"""


def grant_paths(paths: Sequence[Path]) -> Command:
    """Open these files and directories, and nothing in them. Blocks."""
    if any(map(_may_have_acl, paths)):
        return command(*_GRANT_EACH, *paths, root=True)
    return command("setfacl", "-m", _ENTRY, *paths, root=True)


def _may_have_acl(path: Path) -> bool:
    """That is not known of a path in a closed directory."""
    try:
        os.getxattr(path, "system.posix_acl_access")
    except OSError as err:
        return err.errno not in (errno.ENODATA, errno.ENOTSUP)
    return True


def grant_files_in(directory: Path, *, only_menus: bool) -> Command:
    """Open the files directly in a directory."""
    tests = _HAS_MENU_NAME if only_menus else ()
    return command(*_FIND, directory, "-maxdepth", "1", *_IS_FILE, *tests, "-exec", *_GRANT_EACH, "{}", "+", root=True)


def grant_menus_below(directory: Path) -> Command:
    """Open the menus at any depth, and the directories that lead to a menu, a link or a mount point.

    The agent cannot name the menus, because it cannot look inside. find follows no link.
    """
    skip = (*_any_of(_IS_HIDDEN, _IS_ETC, _IS_CHROOT), "-prune")
    stop_at_mount = (*_IS_MOUNT_POINT, "-prune")
    is_menu = (*_IS_FILE, *_any_of(_HAS_MENU_NAME, _HAS_BOOT_COMMAND))
    is_goal = _any_of(stop_at_mount, _IS_LINK, is_menu)
    grant = ("-exec", "sh", "-c", _GRANT_UPWARDS, str(len(os.fsencode(directory))), "{}", "+")
    return command(*_FIND, directory, "-mindepth", "1", *skip, "-o", *is_goal, *grant, root=True)


def _any_of(first: Sequence[str], *others: Sequence[str]) -> tuple[str, ...]:
    """Return an expression of find that ends with the first of these that is true."""
    return ("(", *first, *(word for other in others for word in ("-o", *other)), ")")


def find_tftp_group(path: Path) -> str | None:
    """Return the group of a path, if it is that of a TFTP server, and the agent is not in it. Blocks."""
    with suppress(OSError):
        gid = path.stat().st_gid
        if gid not in os.getgroups() and (name := GROUP_NAMES.get_blocking(gid)) in _TFTP_GROUPS:
            return name
    return None
