"""Finds the file that a name in an object means, by `stat` alone. All functions block."""

import errno
import os
import stat

from agent.copies.local.copy_state import Copy, CopyReading, FileStamp, FoundFile, judge_copy, judge_outside
from agent.copies.local.named_files import NamedFile
from agent.files.disk.store_root import REMOVED_ERRORS, StoreRoot, check_path
from agent.files.objects.filename_fields import possible_paths
from agent.files.references.match.named_path import match_filename


def inspect_copy(store: StoreRoot, store_name: str, file: NamedFile, last: CopyReading | None) -> Copy:
    """Return the state of one copy. A path inside the store wins. Of one outside, only its existence is used."""
    paths = possible_paths(file.filename)
    inside: dict[str, FoundFile] = {}
    outside = set[str]()
    for path in paths:
        if status := store.stat_without_links(path):
            inside[path] = _describe_found(path, status)
        elif store.leads_outside(path):
            outside.add(path)
        elif found := _stat(store, path):
            inside[path] = found
    if match := match_filename(file.filename, inside, store_name):
        return judge_copy(file, inside[match], last)
    if outside:
        existing = {path for path in outside if _stat(store, path)}
        match = match_filename(file.filename, existing, store_name)
        return judge_outside(file, FoundFile(match, None) if match else None)
    return judge_copy(file, None, last)


def _stat(store: StoreRoot, path: str) -> FoundFile | None:
    """Return what is at a path, or None if it does not exist."""
    try:
        status = os.stat(check_path(path), dir_fd=store.fd)
    except OSError as err:
        if err.errno in (*REMOVED_ERRORS, errno.ENAMETOOLONG):
            return None
        return FoundFile(path, None)  # For example EACCES: the file may well exist.
    return _describe_found(path, status)


def _describe_found(path: str, status: os.stat_result) -> FoundFile:
    if not stat.S_ISREG(status.st_mode):
        return FoundFile(path, None)
    return FoundFile(path, FileStamp.of(status))
