"""The platform's images, boot configurations and repositories, which refer to files of the store.

If an answer of the platform may be incomplete, all methods raise Unavailable. Then no file counts as unused.
"""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence, Set
from typing import Any, NamedTuple

import msgspec
import structlog
from msgspec import Struct
from msgspec.structs import asdict, replace
from typing_extensions import override

from agent.config import Config, LiveConfig
from agent.config.values import duration
from agent.database.file_references import find_references, iter_texts, possible_paths
from agent.errors import Conflict, Unavailable
from agent.model import FileStat, Kind, Record
from agent.ports import Clock, ObjectSource
from agent.ports.persistent_state import PersistentState

log = structlog.get_logger()

COLLECTION_NAMES = {Kind.IMAGE: "images", Kind.BOOTCONFIG: "bootconfigs", Kind.REPO: "repos"}
"""The name of each kind in the platform's URLs and in `cw-headctl files accept-empty`."""
STATE_FILE = "platform.json"
"""The file in the state directory that has the `PlatformState`."""

Objects = dict[str, dict[str, Any]]
"""Objects by uid."""
ObjectsByKind = Mapping[Kind, Objects]


class ReferenceSummary(NamedTuple):
    """The names in one answer of the platform."""

    names: frozenset[str]
    """All names in all objects (`find_references`)."""
    empty_kinds: Mapping[Kind, int]
    """The kinds in which no object refers to a file, each with the number of its objects."""


class PlatformState(Struct, frozen=True):
    """The state that the agent keeps between two answers, also when it restarts."""

    names: frozenset[str] = frozenset()
    """All names in the last complete answer, and in refused answers since."""
    released: dict[str, float] = {}
    """Names that are in no object any more, each with the time of the first answer without it.

    The time is `Clock.monotonic`, the seconds since the machine booted, so a wrong date does no harm.
    """
    accepted: dict[Kind, str] = {}
    """The kinds that may be empty, each with the `platform_url` for which root confirmed it."""


def references_unknown_reason(config: Config) -> str | None:
    """Return why the configured sources do not know all references, and the two ways out. None if they do."""
    if not config.needs_platform_url:
        return None
    return (
        f"cannot tell which files are needed: {config.files.root} is the platform's file store, and the agent does not "
        "read the platform's objects. Set [files] platform_url in /etc/clusterware-head-agent/head-agent.ini. Or set "
        "[files] records_complete = yes if the agent's own records name every file that is needed. Then run: "
        "systemctl reload clusterware-head-agent"
    )


def summarize_references(objects: ObjectsByKind) -> ReferenceSummary:
    """Collect the names in all objects. Takes a second for 10,000 objects."""
    names = {name for bodies in objects.values() for body in bodies.values() for name in find_references(body)}
    empty_kinds = {
        kind: len(bodies)
        for kind, bodies in objects.items()
        if not any(is_file for body in bodies.values() for _, _, is_file in iter_texts(body))
    }
    return ReferenceSummary(frozenset(names), empty_kinds)


def _paths_in_urls(objects: Objects) -> list[str]:
    names = {name for body in objects.values() for name in find_references(body) if name.startswith("/")}
    return [path for name in names for path in possible_paths(name)]


def unconfirmed_empty_kinds(answer: ReferenceSummary, state: PlatformState, url: str) -> list[Kind]:
    """Return the kinds that are empty without a confirmation."""
    return [kind for kind in answer.empty_kinds if state.accepted.get(kind) != url]


def update_state(state: PlatformState, answer: ReferenceSummary, url: str, now: float, min_age: float) -> PlatformState:
    """Return the state after an answer. An answer with an unconfirmed empty kind releases no name."""
    accepted = {kind: at for kind, at in state.accepted.items() if kind in answer.empty_kinds and at == url}
    state = replace(state, accepted=accepted)
    if unconfirmed_empty_kinds(answer, state, url):
        return replace(state, names=state.names | answer.names)
    released = {**state.released, **dict.fromkeys(state.names - answer.names, now)}
    released = {
        name: since
        for name, since in released.items()
        if name not in answer.names and _seconds_since(since, now) < min_age
    }
    return PlatformState(answer.names, released, accepted)


def _seconds_since(since: float, now: float) -> float:
    """Return the seconds that have passed at least. After a reboot, only the time since then counts."""
    return now - since if since <= now else now


class PlatformObjects(ObjectSource):
    """`ObjectSource` over the platform's REST API. Without `platform_url` it has no objects."""

    def __init__(
        self,
        fetch: Callable[[], Awaitable[ObjectsByKind]],
        stat_files: Callable[[Sequence[str]], Awaitable[Sequence[FileStat]]],
        state_file: PersistentState,
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._fetch = fetch
        self._stat_files = stat_files
        self._state_file = state_file
        self._live = live
        self._clock = clock
        self._state: PlatformState | None = None
        self._is_state_saved = True
        self._lock = asyncio.Lock()
        self.failure: str | None = None
        """Why the last answer was not usable, or None."""

    @override
    async def list_references(self) -> Set[str]:
        return (await self._read())[1] if self._live.config.files.platform_url else set()

    @override
    async def list_released(self) -> dict[str, str]:
        if not self._live.config.files.platform_url:
            return {}
        reason = "an object of the platform referred to it less than files.min_age ago"
        return dict.fromkeys((await self._load_state()).released, reason)

    @override
    async def list_objects(self) -> Sequence[Record]:
        """Return all objects. They have no revision."""
        if not self._live.config.files.platform_url:
            return ()
        objects, _ = await self._read()
        return [Record(kind, uid, 0, body) for kind, bodies in objects.items() for uid, body in bodies.items()]

    async def accept_empty(self, kind: Kind) -> None:
        """Confirm that no object of this kind refers to a file. Raises Conflict if one does.

        The confirmation ends when an object of this kind refers to a file again.
        """
        async with self._lock:
            answer = await self._summarize(await self._fetch())
            if kind not in answer.empty_kinds:
                name = COLLECTION_NAMES[kind]
                raise Conflict(f"cannot accept that there are no {name}: the platform has {name} that refer to files")
            state = await self._load_state()
            accepted = {**state.accepted, kind: self._live.config.files.platform_url}
            await self._save_state(replace(state, accepted=accepted))

    async def _read(self) -> tuple[ObjectsByKind, Set[str]]:
        """Read all objects, and the names in them."""
        async with self._lock:
            try:
                objects, names = await self._read_and_update_state()
            except Unavailable as err:
                self.failure = err.reason
                raise
            self.failure = None
            return objects, names

    async def _read_and_update_state(self) -> tuple[ObjectsByKind, Set[str]]:
        files = self._live.config.files
        before = await self._load_state()
        objects = await self._fetch()
        answer = await self._summarize(objects)
        after = update_state(before, answer, files.platform_url, self._clock.monotonic(), files.min_age)
        if after != before or not self._is_state_saved:
            await self._save_state(after)
        if kinds := unconfirmed_empty_kinds(answer, after, files.platform_url):
            raise Unavailable(_empty_kinds_message(kinds, answer.empty_kinds))
        return objects, answer.names

    async def _summarize(self, objects: ObjectsByKind) -> ReferenceSummary:
        """Collect the names. A kind without any `filename` is not empty if a URL names a file of the store."""
        summary = await asyncio.to_thread(summarize_references, objects)
        empty_kinds = dict(summary.empty_kinds)
        for kind in summary.empty_kinds:
            paths = await asyncio.to_thread(_paths_in_urls, objects[kind])
            if paths and any(file.is_regular for file in await self._stat_files(paths)):
                del empty_kinds[kind]
        return ReferenceSummary(summary.names, empty_kinds)

    async def _load_state(self) -> PlatformState:
        if self._state is None:
            path = self._live.config.state.directory / STATE_FILE
            try:
                self._state = msgspec.convert(await self._state_file.read() or {}, PlatformState)
            except (Unavailable, msgspec.ValidationError) as err:
                why = err.reason if isinstance(err, Unavailable) else f"cannot read {path}: {err}"
                raise Unavailable(
                    f"cannot tell which files were needed a short time ago: {why}. If no image, kernel or ISO was "
                    f"replaced in the last {duration().format(self._live.config.files.min_age)}, run: rm {path}"
                ) from err
        return self._state

    async def _save_state(self, state: PlatformState) -> None:
        """Save the state. On a full disk it stays in memory, because files must be removable then."""
        try:
            await self._state_file.write(asdict(state))
            self._is_state_saved = True
        except Unavailable as err:
            if not (isinstance(err.__cause__, OSError) and err.__cause__.errno in (errno.ENOSPC, errno.EDQUOT)):
                raise Unavailable(
                    f"cannot save which files the platform's objects refer to: {err.reason}. "
                    f"Run: ls -ld {self._live.config.state.directory}"
                ) from err
            self._is_state_saved = False
            log.warning("Platform references not saved", reason=err.reason)
        self._state = state


def _empty_kinds_message(kinds: Collection[Kind], counts: Mapping[Kind, int]) -> str:
    found = " and ".join(f"none of its {COLLECTION_NAMES[kind]} ({counts[kind]})" for kind in kinds)
    commands = " && ".join(f"cw-headctl files accept-empty {COLLECTION_NAMES[kind]}" for kind in kinds)
    return (
        f"cannot tell which files are needed: the platform says that {found} refers to a file. "
        f"If that is right, run: {commands}"
    )
