"""Decides where a place of `[files] scan_also`, or a link below it, leads. `host_walk.py` lists the directories."""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from agent.base.disks.mounts import find_missing_mount
from agent.config.mode import Mode
from agent.config.read_permission import sandbox_problem
from agent.files.paths import escape_non_utf8
from agent.files.references.match.menus import is_menu, is_menu_directory
from agent.files.references.match.store_index import parent_of
from agent.files.references.roots.host_files import ABSENT_ERRORS, HostEntry
from agent.files.references.roots.host_listing import HostListing
from agent.files.references.roots.store_mounts import iter_served_mounts
from agent.files.references.texts.reader import Unread


class Visit(NamedTuple):
    """A path without links, at which the walk that has found it goes on."""

    path: str
    is_unknown_mount: bool = False
    """Only its directories with menus are listed."""


class Candidate(NamedTuple):
    """A path on a mount in the store that only may have menus. It waits for the walk of the mounts."""

    visit: Visit


class MediumLink(NamedTuple):
    """A link into an installation medium. It waits until all else is listed."""

    path: str
    target: str
    device: str
    """That of the medium. What cannot be read there stops no cleanup, so no other file system may get this lead."""


type Lead = Visit | Candidate | MediumLink
"""What is left to list."""


class LinkFollower:
    """Notes in the listing what leads into the store. `boot` is the boot directory, without links.

    The generators yield what is left to list. They block, and raise OSError after an I/O error.
    """

    def __init__(self, listing: HostListing, mode: Mode, boot: str | None) -> None:
        self._listing = listing
        self._locator = listing.locator
        self._mode = mode
        self._boot = boot
        self._store_has_menus: bool | None = None

    def follow_place(self, path: str, *, is_default: bool) -> Iterator[Lead]:
        """Begin at a configured path. A default one may be missing."""
        listing = self._listing
        listing.menus.configured.add(path)
        with noting_denial(listing, path):
            if is_unmounted(path, self._mode):  # What is below the mount point counts all the same.
                listing.unread[path] = Unread.NOT_MOUNTED
            elif self._mode.is_sandboxed and not is_default and sandbox_problem(Path(path)):
                listing.unread[path] = Unread.UNREADABLE
            real = os.path.realpath(path, strict=True)
            listing.places.append(path)
            self._locator.follow_links_at(real)
            if is_default:
                listing.tftp_roots.add(real)
            yield from self._enter_place(path, real)
        if not is_default and path not in listing.places:
            listing.unread.setdefault(path, Unread.MISSING)

    def follow_link(self, link: str) -> Iterator[Lead]:
        """Follow a link in a directory that is listed."""
        target = self._locator.resolve(link)
        is_boot_set = parent_of(link) == self._boot and (target or "").startswith(f"{self._boot}/.")
        if not is_boot_set:  # Its script names files that the records may have dropped.
            yield from self._follow(link, target)

    def enter_medium(self, link: MediumLink) -> Iterator[Lead]:
        """Follow a link that has waited."""
        if not self._locator.is_safe_to_follow(link.target):
            self._listing.linked_media.add(link.device)
            self._locator.follow_links_at(link.target)  # Now it is safe, so the link does not wait again.
        yield from self._follow(link.path, self._locator.resolve(link.target))

    def enter_store(self, path: str, in_store: str) -> Iterator[Lead]:
        """Note a path that is `in_store` for the scan, which is empty for the top. No walk lists it again."""
        if in_store:
            self._listing.entries.append(HostEntry(escape_non_utf8(path), 0, in_store))
            yield from self._find_unscanned(path, is_for_menus=self._is_for_menus(path))
        else:
            yield from self._examine_store(path)
            yield from self._take_store_as_place(path)

    def is_link_for_menus(self, link: str) -> bool:
        """Return whether its name says that a link leads to a menu, or to a directory for menus."""
        return self._is_for_menus(link) or is_menu(link)

    def _enter_place(self, path: str, real: str) -> Iterator[Lead]:
        if self._locator.locate_scanned(real).is_store:
            yield from self.enter_store(path, "")
            return
        # The two differ if a link in the store leads out of it, or to a mount in it.
        as_written = self._locator.locate_scanned(path)
        if as_written.is_below_top:
            yield from self.enter_store(path, as_written.in_store)
        if not (as_written.is_scanned and self._locator.locate_scanned(real).is_scanned):
            yield self._choose_walk(path, real, is_for_menus=True)

    def _follow(self, link: str, target: str | None) -> Iterator[Lead]:
        """`target` is None for a loop of links."""
        if not target:
            return
        self._listing.names.add(link)
        location = self._locator.locate_scanned(target)
        if location.is_below_top:
            yield from self.enter_store(link, location.in_store)
        elif location.is_store:
            # Many sites link to the store for its kernels. That makes it a TFTP root only if it looks like one.
            with noting_denial(self._listing, link):
                yield from self._examine_store(link)
                if self._store_has_menus:
                    yield from self._take_store_as_place(link)
        else:
            yield from self._leave_scan(link, target)

    def _leave_scan(self, link: str, target: str) -> Iterator[Lead]:
        """Follow a link to what the scan does not list, unless its file system may hang."""
        if self._locator.is_safe_to_follow(target):
            yield self._choose_walk(link, target, is_for_menus=self.is_link_for_menus(link))
        elif device := self._locator.find_medium(target):
            yield MediumLink(link, target, device)
        else:
            self._listing.unread[link] = Unread.OTHER_FILE_SYSTEM

    def _choose_walk(self, link: str, target: str, *, is_for_menus: bool) -> Visit | Candidate:
        """Note the target of a link. On a mount in the store, it is only a candidate unless it is for menus."""
        if in_store := self._locator.locate(target):
            self._listing.mounted[target] = in_store
        if link != target:
            self._listing.menus.links.setdefault(target, []).append(link)
        if target in self._listing.mounted and not is_for_menus:
            return Candidate(Visit(target))
        return Visit(target)

    def _examine_store(self, path: str) -> Iterator[Lead]:
        """Look for directories for menus at the top of the store, once. They may link back to it."""
        if self._store_has_menus is None:
            directories = _list_menu_directories(path)
            self._store_has_menus = bool(directories)
            yield from self._follow_menu_directories(directories)

    def _take_store_as_place(self, path: str) -> Iterator[Lead]:
        self._listing.store_as_place = self._listing.store_as_place or path
        yield from self._find_unscanned(path, is_for_menus=False)

    def _follow_menu_directories(self, directories: Iterable[os.DirEntry[str]]) -> Iterator[Lead]:
        """They are at the top of a TFTP root in the store."""
        for child in directories:
            if child.is_symlink():  # It may lead out of the store.
                target = os.path.join(os.path.realpath(parent_of(child.path)), os.readlink(child.path))
                yield from self._follow(child.path, self._locator.resolve(target))
            else:
                self._listing.maybe_unmounted.setdefault(child.path, False)

    def _find_unscanned(self, path: str, *, is_for_menus: bool) -> Iterator[Lead]:
        """Yield what the scan does not list at or below a path that leads into the store."""
        top = self._locator.resolve(path, in_store_too=True)
        if not top:
            return
        location = self._locator.locate_scanned(top)
        if not location.is_scanned:
            if self._locator.locate(top):  # A link in the store leads on to a mount.
                yield from self._leave_scan(path, top)
            return
        if location.is_below_top and path in self._listing.menus.configured:
            with suppress(PermissionError, NotADirectoryError, FileNotFoundError):  # The scan reports a closed one.
                yield from self._follow_menu_directories(_list_menu_directories(path))
        for point in iter_served_mounts(self._locator, top):
            if is_menu_directory(point):
                yield Visit(point)
            elif is_for_menus:
                self._locator.follow_links_at(point)  # As outside the store, it is read even if it may hang.
                yield Candidate(Visit(point))
            elif point not in self._listing.mounted:
                yield Candidate(Visit(point, is_unknown_mount=True))
            self._listing.mounted[point] = f"{location.in_store}{point.removeprefix(top)}".lstrip("/")

    def _is_for_menus(self, path: str) -> bool:
        return path in self._listing.menus.configured or is_menu_directory(path)


def is_unmounted(path: str, mode: Mode) -> bool:
    """Return whether a path is on a disk that should be mounted, and is not. Blocks."""
    return find_missing_mount(Path(path), mode.etc.parent) is not None


@contextmanager
def noting_denial(listing: HostListing, path: str) -> Iterator[None]:
    """End the block quietly if a path is gone, and note it as unread if it is closed."""
    try:
        yield
    except PermissionError:
        listing.unread.setdefault(path, Unread.UNREADABLE)
    except OSError as err:
        if err.errno not in ABSENT_ERRORS:
            raise


def _list_menu_directories(path: str) -> list[os.DirEntry[str]]:
    with os.scandir(path) as scan:
        return [child for child in scan if is_menu_directory(child.name)]
