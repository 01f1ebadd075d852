"""Relates files to the directories above them. No symbolic link is followed. Pure."""

from collections import Counter
from collections.abc import Container, Iterable, Iterator

from agent.files.paths import escape_non_utf8, unescape_non_utf8
from agent.files.references.match.store_index import StoreIndex, iter_parents, parent_of
from agent.files.references.search import ReferenceSearch


def is_named(names: Container[str], path: str) -> bool:
    """Return whether a request names a file, or a directory above it."""
    name = escape_non_utf8(path)
    return name in names or any(parent in names for parent in iter_parents(name))


def iter_files_below(index: StoreIndex, name: str) -> Iterator[str]:
    """Yield the files below a directory that a removal names. An empty name does not mean the store."""
    for directory in index.walk(unescape_non_utf8(name)) if name else ():
        yield from index.files.get(directory, ())


def list_whole_directories(search: ReferenceSearch, filenames: Iterable[str]) -> list[str]:
    """Return the highest directories that have no files but these. The store itself is never one."""
    counts = Counter(map(parent_of, filenames))
    if not any(counts):
        return []
    index = search.graph.index
    with_others = {path for path, files in index.files.items() if len(files) != counts[escape_non_utf8(path)]}
    with_others.update(search.list_unscanned())
    with_others.update(parent_of(link) for link in search.scan.symlinks if link in search.graph.marks.paths)
    mixed = {"", *(escape_non_utf8(path) for inner in with_others for path in (inner, *iter_parents(inner)))}
    whole = {path for inner in counts for path in (inner, *iter_parents(inner)) if path not in mixed}
    return sorted(path for path in whole if parent_of(path) in mixed)
