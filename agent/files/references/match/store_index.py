"""The paths that a word can name: the files, directories and links of the store. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby

from agent.files.paths import Links, add_aliases
from agent.files.references.words.checksums import iter_signed_files

_MAX_TARGETS = 50


def parent_of(path: str) -> str:
    """Return the directory of a path. That of the store is empty."""
    return path.rpartition("/")[0]


def name_of(path: str) -> str:
    """Return the last part of a path."""
    return path.rpartition("/")[2]


def join(directory: str, name: str) -> str:
    """Return the path of a name in a directory of the store."""
    return f"{directory}/{name}" if directory else name


def iter_parents(path: str) -> Iterator[str]:
    """Yield the directories above a path, the nearest first and the store's last."""
    while path:
        path = parent_of(path)
        yield path


class StoreIndex:
    """`files` are those that a scan has found. Other paths can be added: they count as files, but are never listed."""

    def __init__(self, files: Iterable[str], links: Links) -> None:
        self.links = links
        self.files: dict[str, list[str]] = {}
        """By their directory."""
        self.added: dict[str, set[str]] = {}
        """By their directory."""
        self.subdirectories: dict[str, list[str]] = {"": []}
        self.by_name: dict[str, list[str]] = {}
        """The directories and the links, by their last part."""
        self._targets: dict[str, list[str]] = {}
        self._names: dict[str, set[str]] = {}
        self._by_signed_file: dict[str, dict[str, list[str]]] = {}
        for directory, paths in groupby(files, parent_of):
            self.files.setdefault(directory, []).extend(paths)
            self._add_directory(directory)
        for target, paths_of_links in links.items():
            for link in paths_of_links:
                self._targets.setdefault(link, []).append(target)
        for link in self._targets:
            self.by_name.setdefault(name_of(link), []).append(link)
            self.add(link)

    def add(self, path: str) -> None:
        """Add a path that no scan lists, such as a hidden file, one in the trash, or one on another head."""
        directory, _, name = path.rpartition("/")
        self._add_directory(directory)
        self.added.setdefault(directory, set()).add(path)
        if directory in self._names:
            self._names[directory].add(name)

    def names_in(self, directory: str) -> set[str]:
        """Return the names of all that is in a directory. A file counts as long as its checksum is there."""
        if directory not in self._names:
            paths = (*self.list_paths(directory), *self.subdirectories.get(directory, ()))
            names = set(map(name_of, paths))
            # `rocky.gpg` is more often a key than the signature of a file `rocky`.
            signed = (one for name in names if name.partition(".")[2] != "gpg" for one in iter_signed_files(name))
            self._names[directory] = names.union(signed)
        return self._names[directory]

    def files_named(self, path: str) -> Sequence[str]:
        """Return the file of the scan at a path, and its checksums and signatures."""
        directory = parent_of(path)
        if directory not in self._by_signed_file:
            self._by_signed_file[directory] = {}
            for file in self.files.get(directory, ()):
                for key in iter_signed_files(file):
                    self._by_signed_file[directory].setdefault(key, []).append(file)
        return self._by_signed_file[directory].get(path, ())

    def list_paths(self, directory: str) -> list[str]:
        """Return the files of a directory, and what was added to it."""
        return [*self.files.get(directory, ()), *sorted(self.added.get(directory, ()))]

    def walk(self, top: str) -> Iterator[str]:
        """Yield a directory and all below it, each before its subdirectories."""
        pending = [top] if top in self.subdirectories else []
        while pending:
            yield (directory := pending.pop())
            pending += self.subdirectories[directory]

    def has(self, path: str) -> bool:
        """Return whether there is something at this very path."""
        directory, _, name = path.rpartition("/")
        return path in self.subdirectories or (directory in self.subdirectories and name in self.names_in(directory))

    def targets_of(self, path: str) -> Sequence[str]:
        """Return where a link leads, and led a short time ago. Nothing for any other path."""
        return self._targets.get(path, ())

    def follow_links(self, path: str) -> list[str]:
        """Return the places to which a path leads."""
        if not self._targets:
            return [path]
        places = [""]
        for part in path.split("/"):
            steps = [join(place, part) for place in places]
            places = [target for step in steps for target in self.targets_of(step) or (step,)][:_MAX_TARGETS]
        return places

    def look_up(self, path: str) -> list[str]:
        """Return what a path names: a file, a directory, or a link and its target."""
        return [one for one in dict.fromkeys((path, *self.follow_links(path))) if self.has(one)]

    def aliases_of(self, path: str) -> list[str]:
        """Return the path, and those that lead to it through links."""
        return add_aliases([path], self.links)

    def _add_directory(self, path: str) -> None:
        for directory in reversed((path, *iter_parents(path))) if path not in self.subdirectories else ():
            if directory not in self.subdirectories:
                parent, _, name = directory.rpartition("/")
                self.subdirectories[directory] = []
                self.subdirectories[parent].append(directory)
                self.by_name.setdefault(name, []).append(directory)
                self._names.get(parent, set()).add(name)
