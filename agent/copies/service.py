"""Checks, fetches and repairs this head's copies."""

import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from functools import partial

import structlog
from msgspec.structs import replace

from agent.base.disks.disks import Disks
from agent.base.errors import Conflict, NotFound
from agent.base.text.advice import Message, ctl
from agent.config import LiveConfig
from agent.copies.fetch.fetcher import CopyFailed, Fetcher
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.fetch.transfer_gate import EXCLUSIVE, TransferGate
from agent.copies.jobs import CopyJob
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker, ReadMode
from agent.copies.local.copy_state import Copy, protect_rebuilt
from agent.copies.local.named_files import NamedFile, filenames_by_priority
from agent.copies.local.own_copies import OwnCopies
from agent.copies.platform_commands import PLATFORM_COMMANDS, help_command
from agent.copies.wire import CopyAction, CopyState, FailureCause, FileProgress, Outcome
from agent.files.disk.incoming_file import IncomingFile
from agent.files.disk.stored_file import OpenFile
from agent.files.file_store import FileStore
from agent.files.trash.service import TrashService
from agent.files.typed_names import resolve_typed_names

log = structlog.get_logger()

_DAMAGED = "its copy is damaged"


class CopyService:
    """The operations behind `files sync`, `files verify` and the automatic fetches.

    Methods raise Unavailable if the records or the store cannot be read.
    """

    def __init__(
        self,
        disks: Disks,
        catalog: FileCatalog,
        checker: CopyChecker,
        fetcher: Fetcher,
        partial_files: PartialFiles,
        store: FileStore,
        trash: TrashService,
        own: OwnCopies,
        is_witness: Callable[[], bool],
        live: LiveConfig,
    ) -> None:
        self._disks = disks
        self._catalog = catalog
        self._checker = checker
        self._fetcher = fetcher
        self._partial_files = partial_files
        self._store = store
        self._trash = trash
        self._own = own
        self._is_witness = is_witness
        self._live = live
        self.gate = TransferGate(catalog.priority)
        self._rates: dict[object, tuple[str, int]] = {}
        """The file that each sync with a rate waits for, and that rate. The newest sync is last."""
        self.failures: dict[str, Outcome] = {}
        """The files whose last fetch or repair failed."""

    def check_has_store(self) -> None:
        """Raise Conflict on a witness."""
        if self._is_witness():
            raise Conflict("this machine is a witness, which stores no files", code="witness")

    def check_may_add(self) -> None:
        """Raise Conflict if the agent must not add files to this head's store."""
        self.check_has_store()
        config = self._live.config
        if config.store_from_platform:
            verb = "may be" if config.store_doubt else "is"
            platform_help = help_command(PLATFORM_COMMANDS["image"])
            raise Conflict(
                Message(
                    t"{config.files.root} {verb} the platform's file store, to which the agent adds no file. Use "
                    t"the platform's command: {platform_help}"
                ),
                code="platform-store",
            )

    async def check_may_send(self, filename: str) -> None:
        """Raise NotFound or Conflict unless another head may have this head's copy."""
        self.check_has_store()
        file = (await self._catalog.files()).get(filename)
        if file is None:
            raise NotFound("none of its objects names the file", code="no-file")
        copy = await self._checker.check(file, "none")
        if copy.state is CopyState.MISSING:
            raise NotFound("it does not have the file", code="no-file")
        if copy.state is CopyState.DAMAGED:
            raise Conflict(_DAMAGED, code="damaged")
        if copy.state is CopyState.UNREAD and copy.stamp and file.size not in (None, copy.stamp.size):
            raise Conflict(f"its copy has {copy.stamp.size} bytes instead of {file.size}", code="damaged")

    @asynccontextmanager
    async def open_to_send(self, filename: str) -> AsyncIterator[OpenFile]:
        """Open this head's copy for another head. Raises as `check_may_send` does."""
        await self.check_may_send(filename)
        async with AsyncExitStack() as stack:
            try:
                file = await stack.enter_async_context(self._own.open({"filename": filename}))
            except Conflict as err:
                # A read has found the damage since the check. Its message says "this head", and the other one shows it.
                raise Conflict(_DAMAGED, code="damaged") from err
            yield file

    def progress(self, filename: str) -> FileProgress | None:
        """Return the work on this file, or else the work that it may wait for."""
        running = list(self._fetcher.running.values())
        if self._checker.progress is not None:
            running.insert(0, self._checker.progress)
        for progress in running:
            if progress.filename == filename:
                return progress
        return running[0] if running else None

    async def verify_job(self, filenames: Sequence[str], mode: ReadMode) -> CopyJob:
        """Return a job that checks these files, or all. Raises Conflict and NotFound."""
        self.check_has_store()
        files = await self._own.named_files(cached=False)
        selected = _select(files, await self._resolve_names(files, filenames))
        return CopyJob(selected, lambda filename: self._report(files[filename], mode))

    async def sync_job(
        self,
        filenames: Sequence[str],
        repairs: Sequence[str],
        rate: int | None,
        *,
        dry_run: bool,
        keep_rebuilt: bool = False,
    ) -> CopyJob:
        """Return a job that fetches these files, or all, and replaces those of `repairs` that are damaged.

        A file that may be a new build is replaced only if it is named, and never with `keep_rebuilt`.
        `rate` is bytes a second. Raises Conflict and NotFound.
        """
        self.check_may_add()
        files = await self._catalog.files()
        selected = _select(files, await self._resolve_names(files, filenames))
        repairable = set(await self._resolve_names(files, repairs))
        named = set[str]()
        if not keep_rebuilt:
            named = repairable.union(selected if filenames else ())
        if dry_run:
            return CopyJob(selected, lambda name: self._report(files[name], "changed", is_named=name in named))

        async def work(filename: str) -> Outcome | None:
            key = object()
            if rate is not None:
                self._rates[key] = (filename, rate)  # It also applies to a transfer that is running.
            try:
                outcome = await self.sync_file(filename, may_repair=filename in repairable, is_named=filename in named)
            finally:
                self._rates.pop(key, None)
            if outcome is not None and outcome is self.failures.get(filename):
                log_failure(outcome)
            return outcome

        return CopyJob(selected, work)

    async def sync_file(self, filename: str, *, may_repair: bool = False, is_named: bool = False) -> Outcome | None:
        """Fetch a file if it is missing, or if it is damaged and `may_repair`. Returns None if no record names it."""
        file = (await self._catalog.files()).get(filename)
        if file is None:
            return None
        copy = await self._check(file, "changed", is_named=is_named)
        if not _needs_transfer(copy, may_repair=may_repair):
            return copy.outcome
        async with self.gate.admit(filename):
            try:
                outcome = await self._restore_or_fetch(file, may_repair=may_repair, is_named=is_named)
            except CopyFailed as err:
                # A head that shares the directory may have fetched the file meanwhile.
                current = await self._checker.check(file, "changed")
                if _needs_transfer(current, may_repair=True):
                    self.failures[filename] = current.outcome.blocked_by(err.cause, err.message)
                    return self.failures[filename]
                outcome = current.outcome
        self.failures.pop(filename, None)
        if copy.state is CopyState.MISSING and outcome.state is CopyState.INTACT and not outcome.action:
            return replace(outcome, action=CopyAction.FETCHED)  # By the transfer that this call waited for.
        return outcome

    async def delete_stale_partial_files(self) -> None:
        """Delete the partial files that no fetch will resume. It does nothing during a transfer."""
        if not self.gate.is_free(EXCLUSIVE):
            return
        async with self.gate.admit(EXCLUSIVE):
            files = await self._catalog.files()
            started = await self._partial_files.filter_started(files.values())
            copies = await self._checker.inspect(started)
            needed = [file for file in started if copies[file.filename].state in (CopyState.MISSING, CopyState.DAMAGED)]
            await self._partial_files.sweep(needed)

    async def _resolve_names(self, files: Mapping[str, NamedFile], typed: Sequence[str]) -> list[str]:
        """Return the names as objects have them. People also type `./`, or the path of the store."""
        resolved = await resolve_typed_names(self._disks, typed, self._live.config.files.root)
        return [name if name in files else relative for name, relative in zip(typed, resolved, strict=True)]

    async def _check(self, file: NamedFile, mode: ReadMode, *, is_named: bool) -> Copy:
        copy = await self._checker.check(file, mode)
        return copy if is_named else protect_rebuilt(copy)

    async def _report(self, file: NamedFile, mode: ReadMode, *, is_named: bool = False) -> Outcome:
        return (await self._check(file, mode, is_named=is_named)).outcome

    async def _restore_or_fetch(self, file: NamedFile, *, may_repair: bool, is_named: bool) -> Outcome:
        """Get a file from this head's trash, or else from another head. The caller has passed the gate."""
        name = file.filename
        action = None
        copy = await self._check(file, "changed", is_named=is_named)  # It may have arrived during the wait at the gate.
        if copy.state is CopyState.MISSING and await self._trash.restore_referenced([name]):
            copy = await self._checker.check(file, "changed")
            action = CopyAction.RESTORED
            # If it differs, it goes back to the trash: nobody has put it into the store on purpose.
            may_repair = True
        if copy.state is CopyState.MISSING and (entries := await self._store.stat_files([name])):
            copy = await self._check(file, "changed", is_named=is_named)  # It may have arrived just now.
            if copy.state is CopyState.MISSING and not entries[0].is_regular:
                reason = "a link that leads nowhere, or out of the store, has its name. Remove the link"
                raise CopyFailed(FailureCause.STORE, reason)
        if not _needs_transfer(copy, may_repair=may_repair):
            return replace(copy.outcome, action=action)
        return await self._fetch(copy)

    async def _fetch(self, copy: Copy) -> Outcome:
        file = copy.file
        name = copy.filename

        def current_rate() -> int:
            rates = (rate for filename, rate in reversed(self._rates.values()) if filename == name)
            return next(rates, self._live.config.files.fetch_rate)

        has_had = await self._checker.has_had(name)
        fetched = await self._fetcher.fetch(file, current_rate, partial(self._install, copy))
        await self._checker.remember(file, fetched.status, fetched.checksum)
        if copy.state is CopyState.DAMAGED:
            action = CopyAction.REPAIRED
            await self._trash.measure()
            log.warning("File repaired: the copy that differed is in the trash", filename=name, head_uid=fetched.source)
        else:
            action = CopyAction.FETCHED
            if has_had:
                log.warning("Needed file had vanished", filename=name)
            log.info("File fetched", filename=name, bytes=fetched.status.st_size, head_uid=fetched.source)
        return replace(await self._report(file, "changed"), action=action, source=fetched.source)

    async def _install(self, copy: Copy, incoming: IncomingFile) -> os.stat_result:
        self.check_may_add()  # Again, because the configuration may have changed during the transfer.
        return await self._own.replace(copy, incoming)


def log_failure(outcome: Outcome) -> None:
    """Write to the journal that a file was not fetched."""
    log.warning("File not fetched", filename=outcome.filename, cause=str(outcome.cause), reason=outcome.reason)


def _needs_transfer(copy: Copy, *, may_repair: bool) -> bool:
    if copy.cause is not None:  # It cannot be fetched, for example because its checksum is not known.
        return False
    if copy.state is CopyState.DAMAGED:
        return may_repair
    return copy.state is CopyState.MISSING


def _select(files: Mapping[str, NamedFile], filenames: Sequence[str]) -> list[str]:
    """Return these filenames by priority, or all if there is none. Raises NotFound."""
    if unknown := [name for name in filenames if name not in files]:
        reason = Message(
            t"no object names {unknown[0][:300]}. To list the files of all objects: {ctl('files', 'references')}"
        )
        raise NotFound(reason, code="no-file")
    if not filenames:
        return filenames_by_priority(files.values())
    return filenames_by_priority(files[name] for name in set(filenames))
