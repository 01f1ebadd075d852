"""Makes the boot directory agree with the plans. All methods block, and raise OSError."""

import errno
import math
import os
import stat
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence, Set
from contextlib import suppress
from enum import Enum, auto
from pathlib import Path

import structlog
from msgspec import Struct
from msgspec.structs import replace

from agent.base.disks import file_presence
from agent.base.disks.durable_files import write_atomically
from agent.base.disks.mounts import require_mounted
from agent.base.errors import Unavailable
from agent.base.host import selinux
from agent.base.text.advice import Command
from agent.boot.labels import WrongLabel, find_wrong_labels
from agent.boot.layout import NEW_LINK, NEW_SCRIPT, PARTS, SCRIPT, SETS, Listing, list_directory, overlaps
from agent.boot.plan import BootCause, BootProblem, Plan, is_as_written, render_set
from agent.boot.unbootable import check_bootable
from agent.boot.web_access import AdmittedWebUsers, admit_command, may_web_server_enter

log = structlog.get_logger()

_MAX_SCRIPT_BYTES = 2**16


class SetCondition(Enum):
    """What is known about the set to which the link of a boot configuration leads."""

    WHOLE = auto()
    """It is as it was written, and its files are whole."""
    UNVERIFIED = auto()
    """No fault is known, but a file has to be read again, as after a chown."""
    FAULTY = auto()
    ABSENT = auto()
    """There is no link."""


class SetState(Struct, frozen=True):
    """What this head serves for a boot configuration. Without a problem, that is its current set."""

    plan: Plan
    problem: BootProblem | None = None
    condition: SetCondition = SetCondition.WHOLE
    active_files: Mapping[str, str] = {}
    """With a problem: the file of each part that nodes get instead, relative to the store."""


class Update(Struct, frozen=True):
    """The result of `BootDirectory.update`."""

    states: Sequence[SetState] = ()
    written: Sequence[str] = ()
    """The boot configurations whose set or link was written."""
    foreign: Sequence[str] = ()
    """What the agent has not made. Then it has changed nothing."""
    overlaps_store: bool = False
    """A symbolic link puts the directory into the store, or the reverse. Then, too, the agent has changed nothing."""
    closed: Sequence[Path] = ()
    """The directories on the way to the sets and their files that the web server may be unable to enter."""
    admit_command: Command | None = None
    """Lets the web server enter them."""
    private: Set[str] = frozenset()
    """The files that hold back a set because not all users may read them, relative to the store."""
    reopen_command: Command | None = None
    """Lets the web server read the files of the sets from which an ACL shuts it out."""
    wrong_labels: Mapping[str, Sequence[WrongLabel]] = {}
    """Those of the active sets, by the name of the boot configuration. They hold back no set."""
    next_removal: float = math.inf
    """The monotonic time at which the next former set may be removed."""


class BootDirectory:
    """Only one thread may use it. A set is written in place: no node sees it before a link leads to it."""

    def __init__(self, root: Path, store: Path, enforce_file: Path = selinux.ENFORCE_FILE) -> None:
        self.root = root
        self._store = store
        self._enforce_file = enforce_file
        self._unlinked_since: dict[str, float] = {}
        self._stamps: dict[str, tuple[int, int]] = {}
        """The size and mtime of each target when it was last known as whole. No record tells about a former file."""
        self.filenames: frozenset[str] | None = None
        """The files of all sets, relative to the store. None until the directory was read."""
        self.released: Mapping[str, float] = {}
        """Those of them that only former sets have, each with the monotonic time of the last link to such a set."""
        self.active_images: Mapping[str, str] = {}
        """The file of the image in each active set, relative to the store, by the name of the boot configuration."""

    def read(self, names: Collection[str] = ()) -> Listing:
        """List the directory, and note its files. `names` are those of the boot configurations, if known."""
        require_mounted(self.root)
        try:
            listing = list_directory(self.root, names)
        except FileNotFoundError:
            if file_presence.exists(self.root):  # Somebody is deleting in it.
                raise
            listing = Listing({}, {}, [])
        self._note_files(listing)
        return listing

    def update(
        self,
        plans: Sequence[Plan],
        faults: Mapping[str, BootProblem],
        url: str,
        *,
        monotonic: Callable[[], float],
        min_age: float | None,
    ) -> Update:
        """Activate each boot set whose files are intact. `faults` has the others, by filename.

        Otherwise the active set stays, unless it has a corrupt upload.
        A set is removed `min_age` seconds after the last link to it. With None, nothing is removed.
        """
        listing = self.read(names := {plan.name for plan in plans})
        if overlaps(self.root, self._store):
            return Update(overlaps_store=True)
        if listing.foreign:
            return Update(foreign=listing.foreign)
        self._prepare()
        store, intact = os.path.realpath(self._store), {one for one in listing.sets if self._is_intact(one, listing)}
        states, written = [], []
        web_users = AdmittedWebUsers(self._store)
        try:
            for plan in plans:
                active = listing.find_active(plan.name)
                targets = plan.problem or self._find_targets(plan, active, faults, store, web_users)
                if isinstance(targets, BootProblem):
                    if _has_corrupt_file(active.values(), faults, store):
                        self._withdraw(plan.name, listing)
                    set_id = listing.links.get(plan.name)
                    if set_id in intact:
                        condition = self._judge_files(listing.sets[set_id].values(), faults, store, web_users)
                    else:
                        condition = SetCondition.ABSENT if set_id is None else SetCondition.FAULTY
                    served = listing.find_active(plan.name).items()
                    files = {part: path.removeprefix(f"{store}/") for part, path in served}
                    states.append(SetState(plan, targets, condition, files))
                    continue
                set_id, script = render_set(plan.name, plan.cmdline, targets, url)
                if set_id not in intact or listing.links.get(plan.name) != set_id:
                    if set_id not in intact:
                        listing.sets[set_id] = targets
                        self._write_set(set_id, script, targets)
                        intact.add(set_id)
                    self._link(f"{SETS}/{set_id}", self.root / plan.name)
                    listing.links[plan.name] = set_id
                    self._unlinked_since.pop(set_id, None)
                    written.append(plan.name)
                states.append(SetState(plan))
            self._remove_needless(listing, names, monotonic(), min_age)
        finally:
            self._note_files(listing)
        paths = {path for targets in listing.sets.values() for path in targets.values()}
        self._stamps = {path: stamp for path, stamp in self._stamps.items() if path in paths}
        wrong_labels = self._find_wrong_labels(listing, Path(store))
        closed = self._find_closed(store, self._stamps)
        unlinked_since = [since for set_id, since in self._unlinked_since.items() if set_id in listing.sets]
        next_removal = math.inf if min_age is None else min(unlinked_since, default=math.inf) + min_age
        problems = [state.problem for state in states if state.problem and not state.problem.is_shut_out]
        shut_out = [state.plan for state in states if state.problem and state.problem.is_shut_out]
        private = {os.path.relpath(problem.path, store) for problem in problems if problem.cause is BootCause.PRIVATE}
        return Update(
            states,
            written,
            closed=closed,
            admit_command=admit_command(closed) if closed else None,
            private=private,
            reopen_command=web_users.reopen_command(
                {_resolve(store, name) for one in shut_out for name in one.files.values()}
            ),
            wrong_labels=wrong_labels,
            next_removal=next_removal,
        )

    def withdraw_all(self, now: float, min_age: float) -> None:
        """Offer no set any more, and remove each after `min_age` seconds. Unlike `update`, it creates nothing."""
        listing = self.read()
        for name in list(listing.links):
            self._withdraw(name, listing)
        if not listing.foreign:
            self._remove_needless(listing, (), now, min_age)
        self._note_files(listing)

    def _prepare(self) -> None:
        """Also fails if there is nothing to write now, so that the next change does not come as a surprise."""
        if not self.root.exists():
            _make_directory(self.root)
        _make_directory(self.root / SETS)
        for directory in (self.root, self.root / SETS):
            if not os.access(directory, os.W_OK, effective_ids=True):
                code = errno.EROFS if os.statvfs(directory).f_flag & os.ST_RDONLY else errno.EACCES
                raise OSError(code, os.strerror(code), str(directory))

    def _note_files(self, listing: Listing) -> None:
        store = f"{os.path.realpath(self._store)}/"
        images = {name: listing.find_active(name).get("image") for name in listing.links}
        self.active_images = {name: path.removeprefix(store) for name, path in images.items() if path}
        self.filenames = frozenset(path.removeprefix(store) for one in listing.sets.values() for path in one.values())
        last_linked: dict[str, float] = {}
        for set_id, targets in listing.sets.items():
            since = self._unlinked_since.get(set_id, math.inf)
            for filename in (path.removeprefix(store) for path in targets.values()):
                last_linked[filename] = max(since, last_linked.get(filename, since))
        self.released = {filename: since for filename, since in last_linked.items() if since < math.inf}

    def _is_intact(self, set_id: str, listing: Listing) -> bool:
        directory = f"{self.root}/{SETS}/{set_id}"
        with (
            suppress(FileNotFoundError, PermissionError, UnicodeDecodeError),
            open(f"{directory}/{SCRIPT}", "rb") as file,
        ):
            is_open = os.fstat(file.fileno()).st_mode & stat.S_IROTH and os.stat(directory).st_mode & stat.S_IXOTH
            return bool(is_open) and is_as_written(set_id, file.read(_MAX_SCRIPT_BYTES).decode(), listing.sets[set_id])
        return False

    def _find_targets(
        self,
        plan: Plan,
        active: Mapping[str, str],
        faults: Mapping[str, BootProblem],
        store: str,
        web_users: AdmittedWebUsers,
    ) -> dict[str, str] | BootProblem:
        """A link in the store is resolved, so that a change of that link changes no set.

        Nodes already get the `active` targets, so their content holds back no other change.
        """
        if found := [(part, faults[name]) for part, name in plan.files.items() if name in faults]:
            part, fault = min(found, key=lambda one: (one[1].cause is BootCause.AWAITED, one[1].is_outside))
            return replace(fault, reason=f"its {part} {fault.reason}")
        targets = {part: _resolve(store, name) for part, name in plan.files.items()}
        for part, path in targets.items():
            if (status := _stat_file(path, store)) is None:
                return BootProblem(BootCause.FILE, f"its {part} is not a regular file in the store")
            if path != active.get(part) and (problem := check_bootable(part, path)):
                return replace(problem, part=part)
            if not status.st_mode & stat.S_IROTH:
                return BootProblem(BootCause.PRIVATE, f"not all users may read its {part}", path)
            if names := web_users.list_shut_out(path, status):
                reason = f"an ACL keeps {names[0]} from reading its {part}"
                return BootProblem(BootCause.PRIVATE, reason, path, is_shut_out=True)
            self._stamps[path] = status.st_size, status.st_mtime_ns
        return targets

    def _judge_files(
        self, paths: Iterable[str], faults: Mapping[str, BootProblem], store: str, web_users: AdmittedWebUsers
    ) -> SetCondition:
        """Return the condition of a set with these files. A file that only awaits its verification is no fault."""
        condition = SetCondition.WHOLE
        for path in paths:
            status = _stat_file(path, store)
            if status is None or not status.st_mode & stat.S_IROTH or web_users.list_shut_out(path, status):
                return SetCondition.FAULTY
            fault = faults.get(path.removeprefix(f"{store}/"))
            if fault and fault.cause is not BootCause.AWAITED:
                return SetCondition.FAULTY
            stamp = status.st_size, status.st_mtime_ns
            if self._stamps.get(path, stamp) != stamp:
                return SetCondition.FAULTY
            if fault:
                condition = SetCondition.UNVERIFIED
            else:
                self._stamps[path] = stamp
        return condition

    def _write_set(self, set_id: str, script: str, targets: Mapping[str, str]) -> None:
        directory = self.root / SETS / set_id
        _make_directory(directory)
        for part in PARTS:
            if part in targets:
                self._link(targets[part], directory / part)
            else:
                (directory / part).unlink(missing_ok=True)
        try:
            write_atomically(directory / SCRIPT, script.encode(), 0o644)
        except Unavailable as err:
            raise err.__cause__ or err from None

    def _link(self, target: str, path: Path) -> None:
        draft = self.root / SETS / NEW_LINK
        draft.unlink(missing_ok=True)
        draft.symlink_to(target)
        draft.replace(path)

    def _withdraw(self, name: str, listing: Listing) -> None:
        (self.root / name).unlink(missing_ok=True)
        del listing.links[name]
        # Logged here, because the rest of the round may fail. `object` gives each name a quota of its own.
        log.info("Boot set withdrawn", object=name)

    def _remove_needless(self, listing: Listing, names: Collection[str], now: float, min_age: float | None) -> None:
        """The age of a set counts from the start of the agent at the earliest, so a wrong date does no harm."""
        for name in [name for name in listing.links if name not in names and min_age is not None]:
            self._withdraw(name, listing)
        unlinked = listing.sets.keys() - listing.links.values()
        self._unlinked_since = {set_id: self._unlinked_since.get(set_id, now) for set_id in unlinked}
        for set_id, since in self._unlinked_since.items():
            if min_age is not None and now - since >= min_age:
                for name in (SCRIPT, NEW_SCRIPT, *PARTS):
                    (self.root / SETS / set_id / name).unlink(missing_ok=True)
                (self.root / SETS / set_id).rmdir()
                del listing.sets[set_id]

    def _find_wrong_labels(self, listing: Listing, store: Path) -> dict[str, list[WrongLabel]]:
        if not selinux.is_enforcing(self._enforce_file):
            return {}
        root = self.root.resolve()
        found = {}
        for name, set_id in listing.links.items():
            targets = listing.sets.get(set_id, {})
            entries = [root / name, *(root / SETS / set_id / entry for entry in (SCRIPT, *targets))]
            if labels := find_wrong_labels(root, entries) + find_wrong_labels(store, map(Path, targets.values())):
                found[name] = labels
        return found

    def _find_closed(self, store: str, paths: Iterable[str]) -> list[Path]:
        places = {self.root.resolve(), Path(store), *map(Path, {os.path.dirname(path) for path in paths})}
        directories = sorted({one for place in places for one in (place, *place.parents)})
        return [one for one in directories if one.exists() and not may_web_server_enter(one)]


def _has_corrupt_file(paths: Iterable[str], faults: Mapping[str, BootProblem], store: str) -> bool:
    filenames = [path.removeprefix(f"{store}/") for path in paths]
    return any(faults[filename].is_corrupt for filename in filenames if filename in faults)


def _make_directory(path: Path) -> None:
    """The agent's umask would keep the web server out."""
    path.mkdir(exist_ok=True)
    if not path.stat().st_mode & stat.S_IXOTH:
        path.chmod(0o755)


def _resolve(store: str, filename: str) -> str:
    """`store` is resolved. Most files are directly in it, and `realpath` would take half of the time of a round."""
    path = os.path.join(store, filename)
    return os.path.realpath(path) if "/" in filename or os.path.islink(path) else path


def _stat_file(path: str, store: str) -> os.stat_result | None:
    """Return the status of a regular file in the store, or None."""
    with suppress(OSError):
        if path.startswith(f"{store}/") and stat.S_ISREG((status := os.lstat(path)).st_mode):
            return status
    return None
