"""Finds the objects' files that are not where the objects say, and that a size and an mtime could identify."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from agent.files.batches import batches
from agent.files.file_store import FileStore
from agent.files.objects.filename_fields import DatedFile, iter_dated_files, possible_paths
from agent.files.objects.links import StoredObject
from agent.files.references.match.named_path import match_filename


async def find_absent_files(store: FileStore, objects: Sequence[StoredObject], store_name: str) -> list[DatedFile]:
    """Return those that the agent does not see now, also because of a closed directory. Raises Unavailable.

    A scan cannot tell that: during a rename, it may find a file under both names.
    """
    absent = []
    for batch in batches(await asyncio.to_thread(list, iter_dated_files(objects))):
        statuses = await store.stat_paths(sorted({path for file in batch for path in possible_paths(file.filename)}))
        present = {path for path, status in statuses.items() if status.size is not None}
        absent += [file for file in batch if match_filename(file.filename, present, store_name) is None]
    return absent
