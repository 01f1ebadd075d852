"""The entries of the boot directory. The agent knows its own by their form. `cw-headctl doctor` imports this module.

compute -> .sets/ID, and ID begins with the tag of `compute`
.sets/ID/boot.ipxe, and the links kernel, initramfs and image
"""

import hashlib
import os
import re
from collections.abc import Container
from pathlib import Path
from typing import NamedTuple

from agent.files.paths import escape_non_utf8

SETS = ".sets"
SCRIPT = "boot.ipxe"
PARTS = ("kernel", "initramfs", "image")
NEW_LINK = ".link.new"
"""In `SETS`: a link before its rename."""
NEW_SCRIPT = f".{SCRIPT}.new"
LOST_AND_FOUND = "lost+found"
ID_LENGTH = 24
TAG_LENGTH = 8

_SET = re.compile(rf"{re.escape(SETS)}/([0-9a-f]{{{ID_LENGTH}}})")


class Listing(NamedTuple):
    """What the boot directory has."""

    links: dict[str, str]
    """The ID of the active boot set, by the name of the boot configuration."""
    sets: dict[str, dict[str, str]]
    """The targets of each set's links, by its ID."""
    foreign: list[str]
    """What the agent has not made, relative to the directory."""

    def find_active(self, name: str) -> dict[str, str]:
        """Return the targets of the active set of a boot configuration. Empty if it has none."""
        return self.sets.get(self.links.get(name, ""), {})


def compute_tag(name: str) -> str:
    """Return how the IDs of a boot configuration's sets begin. That tells its link from somebody else's to the set."""
    return hashlib.sha256(os.fsencode(name)).hexdigest()[:TAG_LENGTH]


def overlaps(root: Path, other: Path) -> bool:
    """Return whether one directory is in the other, also by way of symbolic links. Blocks."""
    root, other = Path(os.path.realpath(root)), Path(os.path.realpath(other))
    return root.is_relative_to(other) or other.is_relative_to(root)


def list_directory(root: Path, names: Container[str] = ()) -> Listing:
    """Read the directory. The links of `names` may lead to any set. Follows no link. Raises OSError. Blocks."""
    listing = Listing({}, {}, [])
    for entry in list(os.scandir(root)):
        if entry.name == SETS and entry.is_dir(follow_symlinks=False):
            for one in list(os.scandir(entry)):
                _list_set(one, listing)
        elif (
            entry.is_symlink()
            and entry.name != SETS
            and (match := _SET.fullmatch(os.readlink(entry)))
            and (entry.name in names or match[1].startswith(compute_tag(entry.name)))
        ):
            listing.links[entry.name] = match[1]
        elif entry.name != LOST_AND_FOUND:
            listing.foreign.append(entry.name)
    return listing._replace(foreign=sorted(map(escape_non_utf8, listing.foreign)))


def _list_set(directory: os.DirEntry[str], listing: Listing) -> None:
    path = f"{SETS}/{directory.name}"
    if _SET.fullmatch(path) and directory.is_dir(follow_symlinks=False):
        targets = listing.sets[directory.name] = {}
        for entry in list(os.scandir(directory)):
            if entry.name in PARTS and entry.is_symlink():
                targets[entry.name] = os.readlink(entry)
            elif not (entry.name in (SCRIPT, NEW_SCRIPT) and entry.is_file(follow_symlinks=False)):
                listing.foreign.append(f"{path}/{entry.name}")
    elif not (directory.name == NEW_LINK and directory.is_symlink()):
        listing.foreign.append(path)
