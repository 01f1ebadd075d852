"""Keeps the boot directory up to date, and tells what it serves."""

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence, Set
from pathlib import Path

import structlog
from msgspec import Struct
from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.disks.disks import DiskHangs, Disks
from agent.base.errors import AgentError, Unavailable
from agent.base.jobs.loops import Loops, Pause
from agent.base.jobs.monitor import JobFailed
from agent.base.text.advice import Message, Text
from agent.base.text.formatting import join_some
from agent.base.threads import Threads
from agent.boot.directory import BootDirectory, Update
from agent.boot.plan import BootCause, BootProblem, Plan, plan_sets
from agent.boot.refusal_notes import RefusalNotes
from agent.config import LiveConfig
from agent.copies.background.replicator import Replicator
from agent.copies.local.copy_state import OUTSIDE, Copy
from agent.copies.local.own_copies import OwnCopies
from agent.copies.wire import CopyState
from agent.files.objects.links import StoredObject
from agent.files.retention import explain_released
from agent.records.record import Kind
from agent.records.record_store import RecordStore

log = structlog.get_logger()

FindFaults = Callable[[Set[str]], Awaitable[Mapping[str, BootProblem]]]
MakeReadable = Callable[[str], Awaitable[bool]]

JOB = "boot directory"
INTERVAL = 10.0
"""Seconds between two looks into the directory. No signal says that somebody has changed it."""


class DirectoryError(Unavailable):
    """The boot directory cannot be read or written."""


class DirectoryHangs(DiskHangs):
    """The disk of the boot directory does not answer."""


class BootDisk:
    """The boot directory and its thread. It is an `ObjectSource` without objects, which keeps the files of all sets."""

    def __init__(self, disks: Disks, root: Path, live: LiveConfig, clock: Clock) -> None:
        self.directory = BootDirectory(root, live.config.files.root)
        self._live = live
        self._clock = clock
        self._disk = disks.boot
        self._thread = Threads("boot")

    def close(self) -> None:
        """End the thread when its work is done."""
        self._thread.shutdown()

    async def run[T](self, work: Callable[[], T]) -> T:
        """Do work on the directory, after all earlier work. Raises DirectoryError and DirectoryHangs."""
        try:
            self._disk.require_answering()
            return await self._disk.wait_for(self._thread.run(work))
        except DiskHangs as err:
            raise DirectoryHangs(err.message) from err
        except OSError as err:
            place = Path(err.filename2 or err.filename or self.directory.root)
            raise DirectoryError(Message(t"cannot update the boot directory: {place}: {err.strerror}")) from err

    async def list_references(self) -> Set[str]:
        """Return no name."""
        return frozenset()

    async def list_objects(self, *, cached: bool = False) -> Sequence[StoredObject]:
        """Return no object."""
        return ()

    async def list_released(self) -> dict[str, Text]:
        """Return the files of all sets."""
        await self._read_once()
        min_age = self._live.config.files.min_age
        former = explain_released(self.directory.released, "a former boot set has it", self._clock, min_age)
        return {name: former.get(name, "a boot set has it") for name in self.directory.filenames or ()}

    async def list_active_images(self) -> Mapping[str, str]:
        """Return the file of the image in each active set, by the name of the boot configuration."""
        await self._read_once()
        return self.directory.active_images

    async def _read_once(self) -> None:
        """Only the agent makes sets, so one reading of the disk is enough."""
        if self.directory.filenames is None:
            await self.run(self.directory.read)


class RoundResult(Struct, frozen=True):
    """The result of one round, and the monotonic time of its end."""

    time: float
    update: Update = Update()
    error: AgentError | None = None
    waited: Mapping[str, float] = {}
    """The seconds for which each boot configuration has awaited files, by uid."""

    @property
    def is_usable(self) -> bool:
        """Whether the agent could bring the directory up to date."""
        return not (self.error or self.update.foreign or self.update.overlaps_store)


async def find_faults(own: OwnCopies, replicator: Replicator, filenames: Set[str]) -> dict[str, BootProblem]:
    """Return those of the files that are not known to be intact on this head. Raises Unavailable."""
    copies = [copy for copy in (await own.inspect(filenames)).values() if copy.is_outside or not copy.is_whole]
    arriving = await replicator.list_arriving() if copies else set()

    def describe(copy: Copy) -> BootProblem:
        if copy.is_outside:  # A set would publish it.
            return BootProblem(BootCause.FILE, OUTSIDE, is_outside=True)
        if copy.state is CopyState.UNREAD:
            return BootProblem(BootCause.AWAITED, "is not verified yet")
        if copy.state is CopyState.MISSING and copy.filename in arriving:
            return BootProblem(BootCause.AWAITED, "is being copied")
        if copy.state is CopyState.UNKNOWN:
            return BootProblem(BootCause.FILE, "cannot be verified")
        return BootProblem(BootCause.FILE, f"is {copy.state}", is_corrupt=copy.is_corrupt_upload)

    return {copy.filename: describe(copy) for copy in copies}


class BootKeeper:
    """Runs one round at a time. `last` is the outcome of the last one."""

    def __init__(
        self,
        disk: BootDisk,
        store: RecordStore,
        find_faults: FindFaults,
        make_readable: MakeReadable,
        is_witness: Callable[[], bool],
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self.root = disk.directory.root
        self._disk = disk
        self._store = store
        self._find_faults = find_faults
        self._make_readable = make_readable
        self.is_witness = is_witness
        self._live = live
        self._clock = clock
        self._wake = asyncio.Event()
        self._next_round = asyncio.Event()
        self._awaited_since: dict[str, float] = {}
        self._refusals = RefusalNotes(store, live.config.head.uid, clock)
        self.last: RoundResult | None = None

    def wake(self) -> None:
        """Start a round soon."""
        self._wake.set()

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Start a round if boot configurations or images have changed."""
        if not kinds.isdisjoint((Kind.BOOTCONFIG, Kind.IMAGE)):
            self.wake()

    async def look(self) -> RoundResult:
        """Return the outcome of a round that starts after this call. The caller limits the wait."""
        self.wake()
        await self._next_round.wait()
        assert self.last is not None
        return self.last

    async def run(self, loops: Loops) -> None:
        """Never returns."""
        await loops.run_unwatched(JOB, INTERVAL, self._run_round, wake=self._wake)

    async def _run_round(self) -> Pause:
        this_round, self._next_round, began = self._next_round, asyncio.Event(), self._clock.monotonic()
        try:
            update = await (self._withdraw_all() if self.is_witness() else self._update())
            now, since = self._clock.monotonic(), self._awaited_since
            awaited = [one.plan.uid for one in update.states if one.problem and one.problem.cause is BootCause.AWAITED]
            self._awaited_since = {uid: since.get(uid, now) for uid in awaited}
            self.last = RoundResult(now, update, waited={uid: now - since.get(uid, now) for uid in awaited})
            if update.written:
                log.info("Boot set put in force", bootconfigs=join_some(update.written, 10))
        except AgentError as err:
            self.last = RoundResult(self._clock.monotonic(), error=err)
            raise
        except Exception:
            self.last = RoundResult(
                self._clock.monotonic(), error=JobFailed("its update failed with an internal error")
            )
            raise
        finally:
            this_round.set()
        until_removal = max(0.0, update.next_removal - now)
        return Pause(min(INTERVAL, until_removal), rest=min(0.2, now - began))

    async def _withdraw_all(self) -> Update:
        """A witness may have been a head with sets, and gets no files to keep them current."""
        min_age = self._live.config.files.min_age
        await self._disk.run(lambda: self._disk.directory.withdraw_all(self._clock.monotonic(), min_age))
        return Update()

    async def _update(self) -> Update:
        config, store, directory = self._live.config, self._store, self._disk.directory
        is_certain = store.has_quorum and not store.problem  # Otherwise the records may be old.
        plans = await read_plans(store, config.boot.url)
        needed = {name for plan in plans for name in plan.files.values()}
        faults = await self._find_faults(needed.union(directory.filenames or ()))
        min_age, monotonic = config.files.min_age if is_certain else None, self._clock.monotonic
        written: list[str] = []
        tried = set[str]()
        while True:  # An update names only the first private file of each set.
            update = await self._disk.run(
                lambda: directory.update(plans, faults, config.boot.url, monotonic=monotonic, min_age=min_age)
            )
            written += update.written
            opened = [filename for filename in update.private - tried if await self._make_readable(filename)]
            tried |= update.private
            if not opened:
                break
        # Before `--wait` learns of a refusal, because its user may roll back next.
        if await self._refusals.update(update.states):
            self.wake()
        return replace(update, written=written)


async def read_plans(store: RecordStore, url: str) -> list[Plan]:
    """Return the plans for the records of one moment. Raises Unavailable."""
    images = await store.list_records(Kind.IMAGE)
    while True:
        bootconfigs = await store.list_records(Kind.BOOTCONFIG)
        before, images = images, await store.list_records(Kind.IMAGE)
        if images == before:
            return await asyncio.to_thread(plan_sets, bootconfigs, images, url)
