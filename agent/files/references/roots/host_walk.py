"""Walks the paths of `[files] scan_also`, and then the mounts in the store that may have menus.

It enters nothing that the scan of the store lists. A mount in the store counts as outside it.

For example, the store is `/store`, the key has `/srv/tftp`, and that directory has:

    pxelinux.cfg/default
    vmlinuz -> /store/el9/vmlinuz
    site -> /store/ds              a local mount, with the text hosts/n1
    uefi -> /mnt/dvd/EFI/BOOT      on a mounted ISO, with grub.cfg

1. The site's walk lists `/srv/tftp`. `pxelinux.cfg/default` goes into the listing's `files`, which are read later.
   `vmlinuz` leads to a file that the scan has, so it only becomes one of the `entries`, and keeps `el9/vmlinuz`.
   The walk returns the other two links as leads: a `Candidate` for `/store/ds`, and a `MediumLink` for `uefi`.
2. The walk of the mounts lists `/store/ds`, with a limit of its own, and adds `/store/ds/hosts/n1` to `files`. Nothing
   has shown that this mount is for menus, so that text is `incidental`. `mounted` says that the mount is `ds`.
3. The medium comes last, and its device goes into `linked_media`. `uefi` is the name of a directory for menus, so the
   site's walk lists its target, and adds `/mnt/dvd/EFI/BOOT/grub.cfg`. The rest of the medium is not listed.
"""

import os
import stat
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import NamedTuple, Protocol, assert_never, override

from agent.config.mode import Mode
from agent.config.sections import TFTP_ROOTS
from agent.files.disk.store_root import version_of
from agent.files.references.budget import checkpoint
from agent.files.references.match.menus import has_only_menus, is_menu, is_menu_directory
from agent.files.references.match.packages import is_package
from agent.files.references.match.store_index import iter_parents, parent_of
from agent.files.references.roots.host_links import (
    Candidate,
    Lead,
    LinkFollower,
    MediumLink,
    Visit,
    is_unmounted,
    noting_denial,
)
from agent.files.references.roots.host_listing import MAX_ENTRIES, HostListing
from agent.files.references.roots.host_paths import StoreLocator
from agent.files.references.roots.store_mounts import ROOT_FILE_SYSTEM, iter_boot_directories
from agent.files.references.texts.reader import Unread

_MAX_MOUNT_CHECKS = 100
"""Each reads fstab and the table of mounts, and a site may have a directory `boot` for each node."""

type _Waiting = Candidate | MediumLink
"""A lead that the walk which has found it does not follow."""


class _EnteredMedia(NamedTuple):
    """Where the links into media lead."""

    for_site: list[Visit]
    for_mounts: list[Visit]
    waiting: list[_Waiting]


class Attempt(Protocol):
    """Runs one step on a path, off the event loop. The steps block, and raise OSError after an I/O error."""

    async def __call__[T](self, work: Callable[[str], T], path: str) -> T:
        """Return the result of the step."""


async def walk_places(
    attempt: Attempt, locator: StoreLocator, mode: Mode, places: Sequence[str], state: str | None, boot: str | None
) -> HostListing:
    """List `places`, without the `state` directory and the boot sets in `boot`. These two paths have no links."""
    listing = HostListing(locator)
    if state:
        listing.visited.add(state)
    follower = LinkFollower(listing, mode, boot)
    site = _SiteWalk(attempt, listing, follower)
    mounts = _MountWalk(attempt, listing, follower)

    starts: list[Lead] = []
    for place in places:
        path = mode.resolve_place(place)
        starts += await _collect(attempt, follower.follow_place(path, is_default=place in TFTP_ROOTS), path)
    waiting = await site.run(starts)

    while waiting:  # It ends, because each path is visited once, and a link waits once for each medium.
        candidates, medium_links = _divide(waiting)
        if candidates:
            waiting = [*medium_links, *await mounts.run(candidates)]
        else:  # Last, so that only the targets of the links are read, and take no room from the site's menus.
            entered = await _enter_media(attempt, follower, medium_links)
            waiting = [*entered.waiting, *await site.run(entered.for_site), *await mounts.run(entered.for_mounts)]

    # Only now all links are known, which give their names to their targets.
    await attempt(lambda _: _note_missing_mounts(listing, mode), str(mode.etc / "fstab"))
    return listing


def _divide(waiting: Iterable[_Waiting]) -> tuple[list[Visit], list[MediumLink]]:
    candidates = []
    medium_links = []
    for lead in waiting:
        match lead:
            case Candidate():
                candidates.append(lead.visit)
            case MediumLink():
                medium_links.append(lead)
            case _:
                assert_never(lead)
    return candidates, medium_links


async def _enter_media(attempt: Attempt, follower: LinkFollower, links: Iterable[MediumLink]) -> _EnteredMedia:
    """The site's walk goes on behind a link that is named like one for menus, and that of the mounts behind others."""
    entered = _EnteredMedia(for_site=[], for_mounts=[], waiting=[])
    for link in dict.fromkeys(links):
        visits = entered.for_site if follower.is_link_for_menus(link.path) else entered.for_mounts
        for lead in await _collect(attempt, follower.enter_medium(link), link.path):
            if isinstance(lead, Visit):
                visits.append(lead)
            else:
                entered.waiting.append(lead)
    return entered


async def _collect(attempt: Attempt, step: Iterator[Lead], path: str) -> list[Lead]:
    """Run a step. It is a generator, so that the leads which it has found before a denial still count."""
    return await attempt(lambda _: list(step), path)


class _SiteWalk:
    """A breadth-first walk of directories that are for menus. All its runs together list `MAX_ENTRIES`."""

    def __init__(self, attempt: Attempt, listing: HostListing, follower: LinkFollower) -> None:
        self._attempt = attempt
        self._listing = listing
        self._locator = listing.locator
        self._follower = follower
        self._room = MAX_ENTRIES

    async def run(self, leads: Iterable[Lead]) -> list[_Waiting]:
        """Add the visits among these leads to the listing, with all below them. Returns the leads that must wait."""
        pending = deque(leads)
        waiting: list[_Waiting] = []
        while pending:
            lead = pending.popleft()
            if isinstance(lead, Visit):
                pending += await _collect(self._attempt, self._visit(lead), lead.path)
            else:
                waiting.append(lead)
        return waiting

    def _visit(self, visit: Visit) -> Iterator[Lead]:
        path = visit.path
        if path in self._listing.visited:
            return
        self._listing.visited.add(path)
        with noting_denial(self._listing, path):
            location = self._locator.locate_scanned(path)
            if location.is_scanned:
                yield from self._follower.enter_store(path, location.in_store)
            else:
                yield from self._add_file_or_directory(path)

    def _add_file_or_directory(self, path: str) -> Iterator[Lead]:
        try:
            status = os.stat(path)
        except FileNotFoundError:
            self._listing.maybe_unmounted[path] = True
            return
        if stat.S_ISREG(status.st_mode):
            self._add_file(path, status)
        elif stat.S_ISDIR(status.st_mode):
            try:
                yield from self._add_directory(path)
            except PermissionError:  # The caller notes the denial, but cannot tell a directory from a file.
                self._listing.closed_directories.add(path)
                raise

    def _add_directory(self, path: str) -> Iterator[Lead]:
        self._locator.follow_links_at(path)
        children = _list_children(path, self._room)
        self._listing.maybe_unmounted.setdefault(path, False)
        if children.keys() >= ROOT_FILE_SYSTEM:
            self._listing.unread.setdefault(path, Unread.ROOT_FILE_SYSTEM)
            if path not in self._listing.tftp_roots and "pxelinux.cfg" not in children:
                return
            # The TFTP server runs in a chroot.
            children = {name: child for name, child in children.items() if is_menu(name) or is_menu_directory(name)}
        count = sum(map(_takes_room, children))
        if count > self._room:
            self._note_over_limit(path)
        self._room = max(0, self._room - count)
        for _, child in sorted(children.items()):
            checkpoint(child.path)
            if child.is_symlink():
                yield from self._follower.follow_link(child.path)
            elif child.is_dir():
                yield Visit(child.path)
            elif child.is_file():
                self._listing.names.add(child.path)
                with suppress(FileNotFoundError):
                    self._add_file(child.path, child.stat())

    def _note_over_limit(self, directory: str) -> None:
        self._listing.unread[directory] = Unread.OVER_LIMIT

    def _add_file(self, path: str, status: os.stat_result) -> None:
        self._listing.files[path] = version_of(status)


class _MountWalk(_SiteWalk):
    """A walk of mounts that only may have menus, and may be large and private.

    A cleanup is not stopped by a `*.conf` there, nor by their size, except in a directory such as `pxelinux.cfg`.
    A further mount that may hang is entered only if it is named like a directory for menus.
    """

    def __init__(self, attempt: Attempt, listing: HostListing, follower: LinkFollower) -> None:
        super().__init__(attempt, listing, follower)
        self._unknown_mounts = set[str]()
        """Of these, only the directories with menus are listed. One that may hang stays until a link makes it safe."""

    @override
    def _visit(self, visit: Visit) -> Iterator[Lead]:
        path = visit.path
        if visit.is_unknown_mount:
            self._unknown_mounts.add(path)
        if path in self._listing.visited or not (self._locator.is_safe_to_follow(path) or is_menu_directory(path)):
            return
        if path in self._unknown_mounts:
            self._unknown_mounts.remove(path)
            yield from map(Visit, iter_boot_directories(self._locator, path))
        else:
            yield from super()._visit(visit)

    @override
    def _note_over_limit(self, directory: str) -> None:
        if has_only_menus(directory):
            super()._note_over_limit(directory)

    @override
    def _add_file(self, path: str, status: os.stat_result) -> None:
        if path not in self._listing.files:
            self._listing.menus.incidental.add(path)
        super()._add_file(path, status)


def _note_missing_mounts(listing: HostListing, mode: Mode) -> None:
    """Mark the menus and their directories that are on a disk which is not mounted."""
    menus = listing.menus
    check_mount = cache(partial(is_unmounted, mode=mode))
    for path, is_missing in listing.maybe_unmounted.items():
        checkpoint(path)
        if check_mount.cache_info().currsize >= _MAX_MOUNT_CHECKS:
            return
        if not menus.configured.isdisjoint((path, *menus.links.get(path, ()))):
            continue  # `follow_place` has checked it.
        is_directory = menus.leads_to_menus(path)
        if is_directory or (is_missing and menus.is_menu(path)):
            is_noted_above = any(listing.unread.get(parent) is Unread.NOT_MOUNTED for parent in iter_parents(path))
            with noting_denial(listing, path):
                if check_mount(path if is_directory else parent_of(path)) and not is_noted_above:
                    listing.unread[path] = Unread.NOT_MOUNTED


def _takes_room(name: str) -> bool:
    """A listing ends and is reported by this one count. Otherwise it could be cut short without a blocker."""
    return not is_package(name)


def _list_children(path: str, room: int) -> dict[str, os.DirEntry[str]]:
    """Return at most one entry more than there is room for, apart from links to packages.

    Hidden names, `README*` and packages are left out, unless they are links. `store_mounts.py` has its own, looser
    listing, which only finds the directories at which this one begins.
    """
    children = {}
    with os.scandir(path) as scan:
        for child in scan:
            checkpoint()
            if child.is_symlink() or not (child.name.startswith((".", "README")) or is_package(child.name)):
                children[child.name] = child
                room -= _takes_room(child.name)
            if room < 0:
                break
    return children
