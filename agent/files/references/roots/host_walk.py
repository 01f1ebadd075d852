"""Walks the paths of `[files] scan_also`, and then the mounts in the store that may have menus.

It enters nothing that the scan of the store lists. A mount in the store counts as outside it.

For example, the store is `/store`, the key has `/srv/tftp`, and that directory has:

    pxelinux.cfg/default
    vmlinuz -> /store/el9/vmlinuz
    site -> /store/ds              a local mount, with the text hosts/n1
    uefi -> /mnt/dvd/EFI/BOOT      on a mounted ISO, with grub.cfg

1. The site's walk lists `/srv/tftp`. `pxelinux.cfg/default` goes into the listing's `files`, which are read later.
   `vmlinuz` leads to a file that the scan has, so it only becomes one of the `entries`, and keeps `el9/vmlinuz`.
   The other two links wait: `/store/ds` in `candidates`, and `uefi` in `links_to_media`.
2. The walk of the mounts lists `/store/ds`, with a limit of its own, and adds `/store/ds/hosts/n1` to `files`. Nothing
   has shown that this mount is for menus, so that text is `incidental`. `mounted` says that the mount is `ds`.
3. The medium comes last, and its device goes into `linked_media`. `uefi` is the name of a directory for menus, so the
   site's walk lists its target, and adds `/mnt/dvd/EFI/BOOT/grub.cfg`. The rest of the medium is not listed.
"""

import os
import stat
from collections import deque
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import cache, partial
from pathlib import Path
from typing import override

from agent.base.disks.mounts import find_missing_mount
from agent.config.mode import Mode
from agent.config.read_permission import sandbox_problem
from agent.config.sections import TFTP_ROOTS
from agent.files.disk.store_root import version_of
from agent.files.paths import escape_non_utf8
from agent.files.references.budget import checkpoint
from agent.files.references.match.menus import has_only_menus, is_menu, is_menu_directory
from agent.files.references.match.packages import is_package
from agent.files.references.match.store_index import iter_parents, parent_of
from agent.files.references.roots.host_files import ABSENT_ERRORS, HostEntry
from agent.files.references.roots.host_listing import MAX_ENTRIES, HostListing
from agent.files.references.roots.host_paths import StoreLocator
from agent.files.references.roots.store_mounts import ROOT_FILE_SYSTEM, iter_boot_directories, iter_served_mounts
from agent.files.references.texts.reader import Unread

_MAX_MOUNT_CHECKS = 100
"""Each reads fstab and the table of mounts, and a site may have a directory `boot` for each node."""

Attempt = Callable[[Callable[[str], None], str], Awaitable[None]]
"""Runs one step on a path. The steps block, and raise OSError after an I/O error."""


async def walk_places(
    attempt: Attempt, locator: StoreLocator, mode: Mode, places: Sequence[str], state: str | None, boot: str | None
) -> HostListing:
    """List `places`, without the `state` directory and the boot sets in `boot`. These two paths have no links."""
    listing = HostListing(locator)
    shared = _Shared(mode, boot, seen={state})
    site = _Walk(listing, shared)
    for place in places:
        await attempt(partial(site.add_place, is_default=place in TFTP_ROOTS), mode.resolve_place(place))
    await site.finish(attempt)

    mounts = _MountWalk(listing, shared)
    while shared.candidates or shared.links_to_media:
        if shared.candidates:
            mounts.pending += shared.candidates
            shared.candidates.clear()
        else:  # Last, so that only the targets of the links are read, and take no room from the site's menus.
            for link in list(shared.links_to_media):
                walk = site if site.is_link_for_menus(link) else mounts
                await attempt(walk.enter_medium, link)
            await site.finish(attempt)
        await mounts.finish(attempt)

    # Only now all links are known, which give their names to their targets.
    await attempt(lambda _: _note_missing_mounts(listing, shared), str(mode.etc / "fstab"))
    return listing


@dataclass
class _Shared:
    """The state that both walks have in common."""

    mode: Mode
    boot: str | None
    seen: set[str | None]
    tftp_roots: set[str] = field(default_factory=set)
    store_has_menus: bool | None = None
    maybe_unmounted: dict[str, bool] = field(default_factory=dict)
    """The directories and the missing paths in the order of the walks, each with whether it is missing."""
    candidates: list[str] = field(default_factory=list)
    """The paths on mounts in the store that only may have menus."""
    unknown_mounts: set[str] = field(default_factory=set)
    """Those of them of which only the directories with menus are listed."""
    links_to_media: dict[str, str] = field(default_factory=dict)
    """The links into installation media, each with its target."""

    def is_unmounted(self, path: str) -> bool:
        return find_missing_mount(Path(path), self.mode.etc.parent) is not None


class _Walk:
    """A breadth-first walk of directories that are for menus."""

    def __init__(self, listing: HostListing, shared: _Shared) -> None:
        self.pending = deque[str]()
        self._room = MAX_ENTRIES
        self._locator = listing.locator
        self._listing = listing
        self._shared = shared

    def add_place(self, path: str, *, is_default: bool) -> None:
        """Begin at a configured path. A default one may be missing."""
        listing = self._listing
        listing.menus.configured.add(path)
        with _noting_denial(listing, path):
            if self._shared.is_unmounted(path):  # What is below the mount point counts all the same.
                listing.unread[path] = Unread.NOT_MOUNTED
            elif self._shared.mode.is_sandboxed and not is_default and sandbox_problem(Path(path)):
                listing.unread[path] = Unread.UNREADABLE
            real = os.path.realpath(path, strict=True)
            listing.places.append(path)
            self._locator.follow_links_at(real)
            if is_default:
                self._shared.tftp_roots.add(real)
            if self._locator.locate_scanned(real).is_store:
                self._add_store(path, is_link=False)
            elif not self._add_if_in_store(path) or not self._locator.locate_scanned(real).is_scanned:
                self._add_target(path, real, is_for_menus=True)
        if not is_default and path not in listing.places:
            listing.unread.setdefault(path, Unread.MISSING)

    def enter_medium(self, link: str) -> None:
        """Follow one of the links to media."""
        target = self._shared.links_to_media.pop(link)
        if not self._locator.is_safe_to_follow(target):
            self._listing.linked_media.add(self._locator.find_medium(target))
            self._locator.follow_links_at(target)
        self._add_link_to(link, self._locator.resolve(target))

    def is_link_for_menus(self, link: str) -> bool:
        """Return whether its name says that a link leads to a menu, or to a directory for menus."""
        return self._is_for_menus(link) or is_menu(link)

    async def finish(self, attempt: Attempt) -> None:
        """Visit the pending paths, and all below them."""
        while self.pending:
            await attempt(self._visit, self.pending.popleft())

    def _visit(self, path: str) -> None:
        if path in self._shared.seen:
            return
        self._shared.seen.add(path)
        with _noting_denial(self._listing, path):
            if self._locator.locate_scanned(path).is_store:
                self._add_store(path, is_link=False)
            elif not self._add_if_in_store(path):
                self._add_file_or_directory(path)

    def _add_file_or_directory(self, path: str) -> None:
        try:
            status = os.stat(path)
        except FileNotFoundError:
            self._shared.maybe_unmounted[path] = True
            return
        if stat.S_ISREG(status.st_mode):
            self._add_file(path, status)
        elif stat.S_ISDIR(status.st_mode):
            try:
                self._add_directory(path)
            except PermissionError:  # The caller notes the denial, but cannot tell a directory from a file.
                self._listing.closed_directories.add(path)
                raise

    def _add_directory(self, path: str) -> None:
        self._locator.follow_links_at(path)
        children = _list_children(path, self._room)
        self._shared.maybe_unmounted.setdefault(path, False)
        if children.keys() >= ROOT_FILE_SYSTEM:
            self._listing.unread.setdefault(path, Unread.ROOT_FILE_SYSTEM)
            if path not in self._shared.tftp_roots and "pxelinux.cfg" not in children:
                return
            # The TFTP server runs in a chroot.
            children = {name: child for name, child in children.items() if is_menu(name) or is_menu_directory(name)}
        count = sum(not is_package(name) for name in children)
        if count > self._room:
            self._note_over_limit(path)
        self._room = max(0, self._room - count)
        for _, child in sorted(children.items()):
            checkpoint(child.path)
            if child.is_symlink():
                self._add_link(child.path)
            elif child.is_dir():
                self.pending.append(child.path)
            elif child.is_file():
                self._listing.names.add(child.path)
                with suppress(FileNotFoundError):
                    self._add_file(child.path, child.stat())

    def _note_over_limit(self, directory: str) -> None:
        self._listing.unread[directory] = Unread.OVER_LIMIT

    def _add_file(self, path: str, status: os.stat_result) -> None:
        self._listing.files[path] = version_of(status)

    def _add_store(self, path: str, *, is_link: bool) -> None:
        """Many sites link to the store for its kernels. That makes it a TFTP root only if it looks like one."""
        if self._shared.store_has_menus is None:
            directories = _list_menu_directories(path)
            self._shared.store_has_menus = bool(directories)
            self._add_menu_directories(directories)
        if self._shared.store_has_menus or not is_link:
            self._listing.store_as_place = self._listing.store_as_place or path
            self._add_unscanned(path, is_for_menus=False)

    def _add_menu_directories(self, directories: Iterable[os.DirEntry[str]]) -> None:
        """They are at the top of a TFTP root in the store."""
        for child in directories:
            if child.is_symlink():  # It may lead out of the store.
                target = os.path.join(os.path.realpath(parent_of(child.path)), os.readlink(child.path))
                self._add_link_to(child.path, self._locator.resolve(target))
            else:
                self._shared.maybe_unmounted.setdefault(child.path, False)

    def _add_unscanned(self, path: str, *, is_for_menus: bool) -> None:
        """Add what the scan does not list at or below a path that leads into the store."""
        top = self._locator.resolve(path, in_store_too=True)
        if not top:
            return
        location = self._locator.locate_scanned(top)
        if not location.is_scanned:
            if self._locator.locate(top):
                self._follow_link(path, top)  # A link in the store leads on to a mount.
            return
        if location.is_below_top and path in self._listing.menus.configured:
            with suppress(PermissionError, NotADirectoryError, FileNotFoundError):  # The scan reports a closed one.
                self._add_menu_directories(_list_menu_directories(path))
        for point in iter_served_mounts(self._locator, top):
            if is_menu_directory(point):
                self.pending.append(point)
            elif is_for_menus:
                self._locator.follow_links_at(point)  # As outside the store, it is read even if it may hang.
                self._shared.candidates.append(point)
            elif point not in self._listing.mounted:
                self._shared.unknown_mounts.add(point)
                self._shared.candidates.append(point)
            self._listing.mounted[point] = f"{location.in_store}{point.removeprefix(top)}".lstrip("/")

    def _add_link(self, path: str) -> None:
        boot = self._shared.boot
        target = self._locator.resolve(path)
        is_boot_set = parent_of(path) == boot and (target or "").startswith(f"{boot}/.")
        if not is_boot_set:  # Its script names files that the records may have dropped.
            self._add_link_to(path, target)

    def _add_link_to(self, path: str, target: str | None) -> None:
        if not target:
            return
        self._listing.names.add(path)
        location = self._locator.locate_scanned(target)
        if location.is_below_top:
            self._add_entry(path, location.in_store)
        elif location.is_store:
            with _noting_denial(self._listing, path):
                self._add_store(path, is_link=True)
        else:
            self._follow_link(path, target)

    def _follow_link(self, link: str, target: str) -> None:
        if self._locator.is_safe_to_follow(target):
            self._add_target(link, target, is_for_menus=self.is_link_for_menus(link))
        elif self._locator.find_medium(target):
            self._shared.links_to_media[link] = target
        else:
            self._listing.unread[link] = Unread.OTHER_FILE_SYSTEM

    def _add_target(self, link: str, target: str, *, is_for_menus: bool) -> None:
        if inner := self._locator.locate(target):
            self._listing.mounted[target] = inner
        if link != target:
            self._listing.menus.links.setdefault(target, []).append(link)
        if target in self._listing.mounted and not is_for_menus:
            self._shared.candidates.append(target)
        else:
            self.pending.append(target)

    def _is_for_menus(self, path: str) -> bool:
        return path in self._listing.menus.configured or is_menu_directory(path)

    def _add_entry(self, path: str, in_store: str) -> None:
        self._listing.entries.append(HostEntry(escape_non_utf8(path), 0, in_store))
        self._add_unscanned(path, is_for_menus=self._is_for_menus(path))

    def _add_if_in_store(self, path: str) -> bool:
        location = self._locator.locate_scanned(path)
        if location.is_below_top:
            self._add_entry(path, location.in_store)
        return location.is_scanned


class _MountWalk(_Walk):
    """A walk of mounts that only may have menus, and may be large and private.

    A cleanup is not stopped by their size, by a `*.conf` there, or by a further mount that hangs.
    """

    @override
    def _visit(self, path: str) -> None:
        if path in self._shared.seen or not (self._locator.is_safe_to_follow(path) or is_menu_directory(path)):
            return
        if path in self._shared.unknown_mounts:
            self._shared.unknown_mounts.remove(path)
            self.pending += iter_boot_directories(self._locator, path)
        else:
            super()._visit(path)

    @override
    def _note_over_limit(self, directory: str) -> None:
        if has_only_menus(directory):
            super()._note_over_limit(directory)

    @override
    def _add_file(self, path: str, status: os.stat_result) -> None:
        if path not in self._listing.files:
            self._listing.menus.incidental.add(path)
        super()._add_file(path, status)


def _note_missing_mounts(listing: HostListing, shared: _Shared) -> None:
    """Mark the menus and their directories that are on a disk which is not mounted."""
    menus = listing.menus
    is_unmounted = cache(shared.is_unmounted)
    for path, is_missing in shared.maybe_unmounted.items():
        checkpoint(path)
        if is_unmounted.cache_info().currsize >= _MAX_MOUNT_CHECKS:
            return
        if not menus.configured.isdisjoint((path, *menus.links.get(path, ()))):
            continue
        is_directory = menus.leads_to_menus(path)
        if is_directory or (is_missing and menus.is_menu(path)):
            is_noted_above = any(listing.unread.get(parent) is Unread.NOT_MOUNTED for parent in iter_parents(path))
            with _noting_denial(listing, path):
                if is_unmounted(path if is_directory else parent_of(path)) and not is_noted_above:
                    listing.unread[path] = Unread.NOT_MOUNTED


@contextmanager
def _noting_denial(listing: HostListing, path: str) -> Iterator[None]:
    try:
        yield
    except PermissionError:
        listing.unread.setdefault(path, Unread.UNREADABLE)
    except OSError as err:
        if err.errno not in ABSENT_ERRORS:
            raise


def _list_children(path: str, room: int) -> dict[str, os.DirEntry[str]]:
    """Return at most one entry more than there is room for, apart from links to packages."""
    children = {}
    with os.scandir(path) as scan:
        for child in scan:
            checkpoint()
            if child.is_symlink() or not (child.name.startswith((".", "README")) or is_package(child.name)):
                children[child.name] = child
                room -= not is_package(child.name)
            if room < 0:
                break
    return children


def _list_menu_directories(path: str) -> list[os.DirEntry[str]]:
    with os.scandir(path) as scan:
        return [child for child in scan if is_menu_directory(child.name)]
