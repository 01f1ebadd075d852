"""Tells what each directory of the store is: the site's own, a part of an operating system, or installed software.

`read_rules` decides what is read there. The examples in both modules use the `layout` of this store:

    ks/node.ks
    mirror/, huge.ks             are in [files] unsearched
    node/usr/bin/sh              `node` is a rootfs: an unpacked root file system
    node/usr/lib/                1,001 libraries
    node/usr/local/bin/python3.12
    node/opt/conda/conda-meta/   recognized software
    node/opt/app/                101 Python files: a source tree
    node/opt/site/setup.py
    node/opt/site/site-packages/
"""

from collections.abc import Iterator
from enum import Enum, auto

from agent.files.references.match.software import find_software, has_toolchain, is_recognized
from agent.files.references.match.store_index import StoreIndex, iter_parents, join, parent_of
from agent.files.references.match.unsearched import Unsearched

MAX_SMALL_TREE = 1000
"""The most files in a small tree. People write small trees. Mirrors and root file systems are large."""
_SYSTEM_DIRECTORIES = ("usr", "etc", "bin", "sbin", "lib", "lib64", "var/lib", "var/cache", "var/log")
"""Where a rootfs has the files of its packages."""
_SITE_DIRECTORIES = ("usr/local", "var/lib/tftpboot")
"""The exceptions within those."""
_LIBRARY_DIRECTORIES = ("site-packages", "dist-packages", "node_modules")
"""These count as the system's anywhere in a rootfs, also below `opt`."""


class Zone(Enum):
    """The kind of a directory."""

    SITE = auto()
    """The default: the site may have written any file there."""
    SYSTEM = auto()
    """In a rootfs, the files of the distribution and of package managers."""
    SOFTWARE = auto()
    """In a rootfs, a program that the site has installed: recognized software, or a source tree."""
    UNSEARCHED = auto()
    """`[files] unsearched` covers it. This overrides the other zones."""


class Layout:
    """The root file systems and the zones of one scan."""

    def __init__(self, index: StoreIndex, unsearched: Unsearched | None = None) -> None:
        self.unsearched = unsearched or Unsearched()
        self._rootfs_paths = set(_find_rootfs_paths(index))
        self._configurations = {
            join(rootfs, name) for rootfs in self._rootfs_paths for name in ("etc", "usr/local/etc")
        }
        prefixes = (join(rootfs, "usr/local") for rootfs in self._rootfs_paths)
        self._mixed_prefixes = tuple(f"{prefix}/" for prefix in prefixes if has_toolchain(index, prefix))
        self._rootfs_cache: dict[str, str | None] = {}
        self._zone_cache: dict[str, Zone] = {}
        self._source_tree_cache: dict[str, bool] = {}
        self._borders: dict[str, Zone] = {"": Zone.SITE}
        """The directories at which a zone begins."""
        self._recognized = set[str]()
        self._add_system_zones(index)
        self._add_software_zones(index)  # Second, because a program within the system stays the system's.

    @property
    def has_rootfs(self) -> bool:
        """Whether the store has a rootfs."""
        return bool(self._rootfs_paths)

    def is_in_rootfs(self, path: str) -> bool:
        """Return whether a path is below a rootfs.

        >>> layout.is_in_rootfs("node/etc/fstab"), layout.is_in_rootfs("ks/node.ks")
        (True, False)
        """
        return self.rootfs_of(path) is not None

    def rootfs_of(self, path: str) -> str | None:
        """Return the innermost rootfs above a path.

        >>> layout.rootfs_of("node/etc/fstab")
        'node'
        """
        if not path:
            return None
        directory = parent_of(path)
        if directory not in self._rootfs_cache:
            self._rootfs_cache[directory] = next(filter(self._rootfs_paths.__contains__, iter_parents(path)), None)
        return self._rootfs_cache[directory]

    def zone_of(self, directory: str) -> Zone:
        """Return the zone of a directory.

        >>> [layout.zone_of(path).name for path in ("ks", "node/usr/local/bin", "node/opt/site")]
        ['SITE', 'SITE', 'SITE']
        >>> [layout.zone_of(path).name for path in ("node/etc", "node/usr/bin", "node/opt/site/site-packages")]
        ['SYSTEM', 'SYSTEM', 'SYSTEM']
        >>> [layout.zone_of(path).name for path in ("node/opt/conda", "node/opt/app", "mirror/el9")]
        ['SOFTWARE', 'SOFTWARE', 'UNSEARCHED']
        """
        if directory not in self._zone_cache:
            is_unsearched = self.unsearched.covers(directory)
            self._zone_cache[directory] = Zone.UNSEARCHED if is_unsearched else self._find_nearest_zone(directory)
        return self._zone_cache[directory]

    def is_installed(self, path: str) -> bool:
        """Return whether a file or a directory belongs to a system or to software, even if it is unsearched.

        >>> layout.is_installed("node/usr/bin/sh"), layout.is_installed("node/opt/site/setup.py")
        (True, False)
        """
        return self._find_nearest_zone(path) is not Zone.SITE

    def is_source_tree(self, directory: str) -> bool:
        """Return whether a directory is software only because it has many sources. The site may have written them.

        >>> layout.is_source_tree("node/opt/app"), layout.is_source_tree("node/opt/conda")
        (True, False)
        """
        if self.zone_of(directory) is not Zone.SOFTWARE:
            return False
        if directory not in self._source_tree_cache:
            self._source_tree_cache[directory] = not self.is_below_recognized(directory)
        return self._source_tree_cache[directory]

    def is_below_recognized(self, path: str) -> bool:
        """Return whether a path is recognized software, or in it. That includes its `site-packages`.

        >>> layout.is_below_recognized("node/opt/conda/lib/site-packages"), layout.is_below_recognized("node/opt/app")
        (True, False)
        """
        return not self._recognized.isdisjoint((path, *iter_parents(path)))

    def is_configuration(self, directory: str) -> bool:
        """Return whether a directory is in `etc` or `usr/local/etc` of a rootfs.

        >>> layout.is_configuration("node/etc/yum.repos.d"), layout.is_configuration("node/opt/app/etc")
        (True, False)
        """
        if "etc" not in directory:
            return False
        return not self._configurations.isdisjoint((directory, *iter_parents(directory)))

    def is_in_mixed_prefix(self, path: str) -> bool:
        """Return whether a path is in a `usr/local` that has an interpreter or a compiler beside the site's scripts.

        >>> layout.is_in_mixed_prefix("node/usr/local/bin/pydoc3")
        True
        """
        return path.startswith(self._mixed_prefixes)

    def _add_system_zones(self, index: StoreIndex) -> None:
        for rootfs in self._rootfs_paths:
            self._borders |= {join(rootfs, name): Zone.SYSTEM for name in _SYSTEM_DIRECTORIES}
            self._borders |= {join(rootfs, name): Zone.SITE for name in _SITE_DIRECTORIES}
        for name in _LIBRARY_DIRECTORIES:
            self._borders |= dict.fromkeys(filter(self.is_in_rootfs, index.by_name.get(name, ())), Zone.SYSTEM)

    def _add_software_zones(self, index: StoreIndex) -> None:
        for rootfs in self._rootfs_paths:
            software = [path for path in find_software(index, rootfs) if not self.is_installed(path)]
            self._borders |= dict.fromkeys(software, Zone.SOFTWARE)
            self._recognized.update(path for path in software if is_recognized(index, path))

    def _find_nearest_zone(self, directory: str) -> Zone:
        return next(self._borders[path] for path in (directory, *iter_parents(directory)) if path in self._borders)


def spells_system_directory(path: str) -> bool:
    """Return whether a path or a pattern leads through a directory such as `usr` or `etc`.

    >>> spells_system_directory("chroots/*/etc/rc.d/*"), spells_system_directory("*.sh")
    (True, False)
    """
    return any(f"/{directory}/" in f"/{path}" for directory in _SYSTEM_DIRECTORIES)


def is_small_tree(index: StoreIndex, top: str) -> bool:
    """Return whether a directory has at most `MAX_SMALL_TREE` files below it.

    >>> is_small_tree(index, "node/opt"), is_small_tree(index, "node")
    (True, False)
    """
    count = 0
    for directory in index.walk(top):
        count += len(index.files.get(directory, ()))
        if count > MAX_SMALL_TREE:
            return False
    return True


def _find_rootfs_paths(index: StoreIndex) -> Iterator[str]:
    """Yield each directory whose `usr` has programs and libraries. A small one is an overlay that the site has written.

    >>> list(_find_rootfs_paths(index))
    ['node']
    >>> list(_find_rootfs_paths(StoreIndex(["overlay/usr/bin/tool", "overlay/usr/lib/tool.so"], {})))
    []
    """
    for usr in index.by_name.get("usr", ()):
        names = index.names_in(usr)
        if "bin" in names and not names.isdisjoint(("lib", "lib64")) and not is_small_tree(index, usr):
            yield parent_of(usr)
