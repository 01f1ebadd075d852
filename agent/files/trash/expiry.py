"""Decides when files leave the trash permanently."""

from __future__ import annotations

from collections.abc import Sequence

from agent.files.file_entries import TrashedFile

MIN_TRASH_AGE = 3600.0
"""Seconds for which every removed file can be restored, also on a full disk."""


def trash_age(file: TrashedFile, now: int) -> float:
    """Return the seconds since the file was removed. `now` is nanoseconds by the file system's clock."""
    return (now - file.deleted_at) / 1e9


def select_expired(trash: Sequence[TrashedFile], now: int, ttl: float) -> list[TrashedFile]:
    """Return the files that have been in the trash for `ttl` seconds."""
    return [file for file in trash if trash_age(file, now) >= max(ttl, MIN_TRASH_AGE)]


def select_for_early_removal(trash: Sequence[TrashedFile], now: int) -> list[TrashedFile]:
    """Return the files that may be deleted early on a full disk, the oldest first."""
    return sorted((file for file in trash if trash_age(file, now) >= MIN_TRASH_AGE), key=lambda file: file.deleted_at)
