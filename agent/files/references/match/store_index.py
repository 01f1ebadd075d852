"""The paths that a word can name: the files, directories and links of the store. Pure."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby

from agent.files.paths import Links, add_aliases
from agent.files.references.budget import checkpoint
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
        path = path.rpartition("/")[0]
        yield path


class StoreIndex:
    """`files` are those that a scan has found. Other paths can be added: words name them, but they are never listed.

    `links` also has former targets, and `current_links` the target of each link that exists.
    """

    def __init__(self, files: Iterable[str], links: Links, current_links: Mapping[str, str] | None = None) -> None:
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
        self._current_links = current_links or {}
        self._existing_files: dict[str, set[str]] = {}
        self._parents: dict[str, tuple[str, ...]] = {}
        for directory, paths in groupby(files, parent_of):
            checkpoint(f"{directory}/")
            self.files.setdefault(directory, []).extend(paths)
            self.add_directory(directory)
        for link in self._current_links:
            self.add_directory(parent_of(link))
        self._existing_directories = set(self.subdirectories)
        for target, paths_of_links in links.items():
            for link in paths_of_links:
                self._targets.setdefault(link, []).append(target)
        for link in self._targets:
            self.by_name.setdefault(name_of(link), []).append(link)
            self.add(link)

    def add(self, path: str, *, is_file: bool = False) -> None:
        """Add a path that no scan lists, such as one in the trash or on another head. `is_file` says that it exists."""
        directory, _, name = path.rpartition("/")
        existing = self._list_existing_files(directory)
        if path in existing:
            return
        if is_file:
            existing.add(path)
        self.add_directory(directory)
        self.added.setdefault(directory, set()).add(path)
        if directory in self._names:
            self._names[directory].add(name)

    def add_directory(self, path: str) -> None:
        """Add a directory, and those above it."""
        for directory in reversed((path, *iter_parents(path))) if path not in self.subdirectories else ():
            if directory not in self.subdirectories:
                parent, _, name = directory.rpartition("/")
                self.subdirectories[directory] = []
                self.subdirectories[parent].append(directory)
                self.by_name.setdefault(name, []).append(directory)
                self._names.get(parent, set()).add(name)

    def is_file(self, path: str) -> bool:
        """Return whether a path leads to a file that this head has now."""
        target = self._resolve(path)
        directory = parent_of(target)
        return directory in self.subdirectories and target in self._list_existing_files(directory)

    def is_directory(self, path: str) -> bool:
        """Return whether a path leads to a directory below which the scan has found something."""
        return self._resolve(path) in self._existing_directories

    def exists(self, path: str) -> bool:
        """Return whether a path leads to such a file or directory."""
        return self.is_directory(path) or self.is_file(path)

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

    def iter_paths(self) -> Iterator[str]:
        """Yield all directories below the store, and then all other paths."""
        yield from filter(None, self.subdirectories)
        for directory in self.walk(""):
            yield from self.list_paths(directory)

    def walk(self, top: str) -> Iterator[str]:
        """Yield a directory and all below it, each before its subdirectories."""
        pending = [top] if top in self.subdirectories else []
        while pending:
            directory = pending.pop()
            checkpoint(f"{directory}/")
            yield directory
            pending += self.subdirectories[directory]

    def has(self, path: str) -> bool:
        """Return whether there is something at this very path."""
        directory, _, name = path.rpartition("/")
        return path in self.subdirectories or (directory in self.subdirectories and name in self.names_in(directory))

    def targets_of(self, path: str) -> Sequence[str]:
        """Return where a link leads, and led a short time ago. Nothing for any other path."""
        return self._targets.get(path, ())

    def list_directory_links(self) -> list[str]:
        """Return the links that lead to directories."""
        return [link for target, links in self.links.items() if target in self.subdirectories for link in links]

    def parents_of(self, path: str) -> tuple[str, ...]:
        """Return the directory of a path, and those of the links to it."""
        if path and path not in self.links:
            return (parent_of(path),)
        if path not in self._parents:
            names = filter(None, (path, *self.links.get(path, ())))
            self._parents[path] = tuple(dict.fromkeys(map(parent_of, names)))
        return self._parents[path]

    def follow_links(self, path: str) -> list[str]:
        """Return the places to which a path leads."""
        checkpoint()
        if not self._targets:
            return [path]
        places = [""]
        for part in path.split("/"):
            steps = [join(place, part) for place in places]
            places = [target for step in steps for target in self.targets_of(step) or (step,)][:_MAX_TARGETS]
        return places

    def look_up(self, path: str) -> list[str]:
        """Return what a path names: a file, a directory, or a link and its target."""
        if not self._targets:
            checkpoint()
            return [path] if self.has(path) else []
        return [one for one in dict.fromkeys((path, *self.follow_links(path))) if self.has(one)]

    def aliases_of(self, path: str) -> list[str]:
        """Return the path, and those that lead to it through links."""
        checkpoint(path)
        return add_aliases([path], self.links)

    def _resolve(self, path: str) -> str:
        if not self._current_links:
            return path
        target = ""
        for part in path.split("/"):
            step = join(target, part)
            target = self._current_links.get(step, step)
        return target

    def _list_existing_files(self, directory: str) -> set[str]:
        if directory not in self._existing_files:
            self._existing_files[directory] = set(self.files.get(directory, ()))
        return self._existing_files[directory]
