"""The files and directories that the rules for guesses compare with words. Case and quotes do not count."""

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator
from functools import cache, cached_property
from itertools import chain, filterfalse

from agent.files.batches import batches
from agent.files.references.budget import checkpoint
from agent.files.references.match.layout import Layout, Zone
from agent.files.references.match.packages import is_package
from agent.files.references.match.read_rules import SHELL_SCRIPTS
from agent.files.references.match.store_index import StoreIndex, parent_of
from agent.files.references.words.readings import fold
from agent.files.unused_rules import is_rsync_leftover


class Entries:
    """Some paths of the store. A link among them also stands for its target."""

    def __init__(self, index: StoreIndex, paths: Iterable[str]) -> None:
        self.index = index
        self.paths = list(paths)
        self._named: dict[str, frozenset[str]] = {}

    @cached_property
    def by_name(self) -> dict[str, list[str]]:
        """The paths by their folded last part."""
        by_name = defaultdict[str, list[str]](list)
        fold_once = cache(fold)  # All root file systems have the same names.
        for batch in batches(self.paths):
            checkpoint(batch[0])
            for path in batch:
                by_name[fold_once(path.rpartition("/")[2])].append(path)
        return dict(by_name)

    def find(self, name: str) -> frozenset[str]:
        """Return what has this folded name."""
        if name not in self.by_name:
            return frozenset()
        if name not in self._named:
            self._named[name] = self.resolve(self.by_name[name])
        return self._named[name]

    def resolve(self, paths: Iterable[str]) -> frozenset[str]:
        """Replace each link by its targets."""
        return frozenset(target for path in paths for target in self.index.targets_of(path) or (path,))


def list_directories(index: StoreIndex) -> Entries:
    """Return all directories below the store, and the links to directories."""
    return Entries(index, [*filter(None, index.subdirectories), *index.list_directory_links()])


def list_recognized_software(index: StoreIndex, layout: Layout) -> Entries:
    """Return the files of the software in which only a whole name has a text searched."""
    software = (directory for directory in index.walk("") if layout.zone_of(directory) is Zone.SOFTWARE)
    recognized = (directory for directory in software if not layout.is_source_tree(directory))
    return Entries(index, chain.from_iterable(index.files.get(directory, ()) for directory in recognized))


def list_files(index: StoreIndex, layout: Layout, kept: Container[str], *, with_system: bool) -> Entries:
    """Return the files for which a guess can change something.

    Those below a directory that is `kept` need no further reason, and its boot files are read anyway. So only the texts
    count there that a guess would have read: `with_system`, an explicit one.
    """
    zones = (Zone.SITE, Zone.SYSTEM, Zone.SOFTWARE) if with_system else (Zone.SITE,)
    directory_links = set(index.list_directory_links())

    def iter_groups() -> Iterator[Iterable[str]]:
        covered = set[str]()
        for directory in index.walk(""):
            if directory in kept or parent_of(directory) in covered or layout.unsearched.is_known(directory):
                covered.add(directory)
            if directory not in covered:
                yield index.list_paths(directory)
            elif layout.zone_of(directory) in zones or layout.is_source_tree(directory):
                yield filterfalse(is_package, index.list_paths(directory))
            elif layout.zone_of(directory) is Zone.SOFTWARE:
                yield [path for path in index.list_paths(directory) if path.endswith(SHELL_SCRIPTS)]

    files = filterfalse(directory_links.__contains__, chain.from_iterable(iter_groups()))
    return Entries(index, filterfalse(is_rsync_leftover, files))
