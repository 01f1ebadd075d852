"""Finds the files that look like an object's missing file under another name. `UntracedFiles` has the rule."""

from collections.abc import Iterable

from agent.base.text.advice import Text
from agent.files.batches import batches
from agent.files.file_entries import FileStat
from agent.files.file_store import FileStore
from agent.files.objects.filename_fields import possible_paths
from agent.files.references.match.named_path import match_filename
from agent.files.unused_rules import UntracedFiles


async def find_moved(
    store: FileStore, store_name: str, untraced: UntracedFiles, files: Iterable[FileStat]
) -> dict[str, Text]:
    """Return the names of those files, each with the reason. Raises Unavailable."""
    reasons: dict[str, Text] = {}
    for batch in batches(files):
        if absent := await _select_absent(store, store_name, untraced.list_possible_originals(batch)):
            reasons |= {file.filename: reason for file in batch if (reason := untraced.explain_moved(file, absent))}
    return reasons


async def _select_absent(store: FileStore, store_name: str, filenames: Iterable[str]) -> set[str]:
    """Return the fields `filename` whose file the agent does not see now, also because of a closed directory.

    The scan cannot tell that: during a rename, it may find a file under both names.
    """
    absent = set[str]()
    for batch in batches(filenames):
        statuses = await store.stat_paths(sorted({path for name in batch for path in possible_paths(name)}))
        present = {path for path, status in statuses.items() if status.size is not None}
        absent.update(name for name in batch if match_filename(name, present, store_name) is None)
    return absent
