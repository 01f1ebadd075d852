"""The rules that decide whether a file of the store is unused.

Why was a file not removed? `cw-headctl files unused` shows the reason. It is the first of these that applies:

1. An object refers to the file, to a symbolic link that leads to it, or to the file whose checksum it is. Such files
   are not in the output. `cw-headctl files references FILE` shows the objects. See `references/graph.py`.
   A file that only a guess keeps is in the output, with that guess. See `references/match/`.
2. An object referred to it less than `files.min_age` ago, or before a backup was restored. See `released_names.py`.
3. It matches a pattern of `files.keep`, it is on another file system, the agent's user may not move it, or it is
   younger than `files.min_age`. See `keep_patterns.py` and `keep_reason`.
4. A process has it open, or the agent cannot read it. See `disk/leases.py`.
5. It is the backing file of a qcow2 image in the store. See `disk/overlays.py`.
6. It has another name (a hard link) that is not unused. See `hard_link_reason`.
7. It may be the file of a missing object that a boot configuration names. See `untraced_reason`.

Where leases are not reliable, `files.min_age` is at least a day in rules 2 and 3. See `effective_min_age`.
If the agent cannot read all objects, no file is unused. `finder.py` applies the rules.
"""

from __future__ import annotations

import re
from collections.abc import Sequence

from agent.base.text.advice import Text
from agent.files.file_entries import FileStat
from agent.files.objects.links import NOUNS, Link, label
from agent.records.record import Kind

CONTENT_KINDS: dict[str, tuple[str, ...]] = {
    Kind.IMAGE: ("squashfs", "disk image", "qcow2", "tar"),
    Kind.REPO: ("ISO 9660",),
}
"""The kinds of files that an image or a repository has."""

MIN_AGE_WITHOUT_LEASES = 86400.0
"""The lowest `min_age`, in seconds, on file systems where leases may not show every user of a file."""

_NS_PER_SECOND = 10**9
_PARTIAL_SUFFIX = ".part"
_LEFTOVER_SUFFIX = re.compile(r"\.(part|partial|filepart|crdownload|tmp|old\.\d+)\Z")
_TEMPORARY_FILE = re.compile(
    r"\.(?:"
    r".+\.(?=.*[A-Z]|.*[0-9].*[a-z]|.*[a-z].*[0-9])[A-Za-z0-9]{6}"  # rsync, mkstemp: .NAME.XXXXXX
    r"|#.+[0-9a-f]{16}"  # systemd's import tools: .#NAMExxxxxxxxxxxxxxxx
    r"|.+\.(?:part|partial|filepart|crdownload|tmp)"
    r")",
    re.DOTALL,
)
_RSYNC_FILE = re.compile(r"\..+\.(?=.+[A-Z])(?=.*[a-z])[A-Za-z0-9]{6}")
"""Only suffixes that a person would not choose: `Xa81Qz`, but not `sha256`, `Backup` or `README`."""
_TEMPORARY_DIRECTORIES = (".rsync-partial", ".~tmp~")
"""The directories in which `rsync --partial-dir` (by its usual name) and `--delay-updates` keep unfinished files."""


def keep_reason(file: FileStat, now: int, min_age: float) -> Text | None:
    """Return why an unreferenced file is kept, or None. Does not check whether a process has it open.

    `now` is nanoseconds by the file system's clock, `min_age` seconds. The age is that of the younger time: a copy
    may keep an old mtime, and a rename or a restore changes only the ctime.
    """
    if file.on_other_filesystem:
        return "is on another file system than the store, where the agent cannot see whether it is in use"
    if file.obstacle:
        return file.obstacle.text
    return age_reason(file, now, min_age)


def age_reason(file: FileStat, now: int, min_age: float) -> str | None:
    """Return why a file or a directory is too young, or None. The arguments are those of `keep_reason`."""
    changed = max(file.ctime, file.mtime if file.mtime <= now else 0)
    age = (now - changed) / _NS_PER_SECOND
    if age < 0:
        return "was changed in the future: the clock was set back. If the clock is right now, touch the file"
    if age < min_age:
        return f"is only {int(age)} s old: files.min_age is {min_age:g} s"
    return None


def untraced_reason(filename: str, kind: str, untraced: Sequence[Link]) -> str | None:
    """Return why a file of this kind may be that of a missing object whose files are not known, or None."""
    for link in untraced if unused_reason(filename) != "leftover" else ():
        missing, key = link.target
        if kind in CONTENT_KINDS[missing]:
            return f"may be the file of {NOUNS[missing]} {key}, which boot configuration {label(link.bootconfig)} names"
    return None


def effective_min_age(min_age: float, *, has_reliable_leases: bool) -> float:
    """Return the seconds from the last change of a file, and from the last reference to it, until it is unused."""
    return min_age if has_reliable_leases else max(min_age, MIN_AGE_WITHOUT_LEASES)


def hard_link_reason(file: FileStat, unused_names: int) -> str | None:
    """Return why a file with several names is kept. Its space is free only when all names are removed.

    `unused_names` is the number of its names that are unused or in the trash.
    """
    others = file.link_count - unused_names
    if others <= 0:
        return None
    names = "one more name" if others == 1 else f"{others} more names"
    return f"has {names} (hard links) that {'is' if others == 1 else 'are'} in use or outside the store"


def safety_refusal(unused: int, scanned: int, referenced: int) -> str | None:
    """Return why the removal of `unused` of `scanned` files looks like a mistake, or None.

    `referenced` is the number of files in the store to which objects refer.
    """
    if not unused:
        return None
    if not referenced:
        return "no object refers to any file of the store. Either none is registered yet, or the database is wrong."
    if 2 * unused > scanned:
        return f"{unused} of {scanned} files would go, more than half of the store's files. Is this the right database?"
    return None


def unused_reason(filename: str) -> str:
    """Return the API's `reason` of an unused file: `leftover` (of a transfer or a replacement) or `unreferenced`."""
    is_hidden = filename.startswith(".") or "/." in filename
    return "leftover" if is_hidden or _LEFTOVER_SUFFIX.search(filename) else "unreferenced"


def is_temporary(name: str) -> bool:
    """Return whether a hidden file or directory has a name that programs use for an unfinished transfer."""
    return name in _TEMPORARY_DIRECTORIES or _TEMPORARY_FILE.fullmatch(name) is not None


def is_rsync_leftover(filename: str) -> bool:
    """Return whether a path is certainly that of an unfinished transfer by rsync."""
    if "/." not in f"/{filename}":
        return False
    *directories, name = filename.split("/")
    return any(one in _TEMPORARY_DIRECTORIES for one in directories) or _RSYNC_FILE.fullmatch(name) is not None


def is_partial_upload(filename: str) -> bool:
    """Return whether the name is that of an unfinished upload."""
    return filename.endswith(_PARTIAL_SUFFIX)
