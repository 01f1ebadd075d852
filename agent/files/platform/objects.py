"""The platform's images, boot configurations and other objects, which refer to files of the store.

If an answer of the platform may be incomplete, all methods raise Unavailable. Then no file counts as unused.
"""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence, Set
from functools import reduce
from pathlib import Path
from typing import Any, NamedTuple, override

import msgspec
import structlog
from msgspec import Struct
from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.errors import Conflict, Unavailable
from agent.base.state_file import PersistentState
from agent.base.text.advice import Command, Message, Text, ctl, systemctl
from agent.config import Config, LiveConfig
from agent.files.file_entries import FileStat
from agent.files.file_store import ObjectSource
from agent.files.objects.filename_fields import describes_file, possible_paths
from agent.files.objects.links import find_links_without_file, has_file, hold_reason, targets_of
from agent.files.references.roots.released_names import find_certain_names
from agent.files.remembered_names import RememberedNames, release_names
from agent.files.retention import explain_released
from agent.files.unused_rules import effective_min_age
from agent.records.file_references import find_references
from agent.records.record import Kind

log = structlog.get_logger()

COLLECTION_NAMES: dict[str, str] = {Kind.IMAGE: "images", Kind.BOOTCONFIG: "bootconfigs", Kind.REPO: "repos"}
"""The name of each kind in the platform's URLs and in the command `files accept-empty`."""
OPTIONAL_KINDS = {"gitrepo": "gitrepos", "distro": "distros"}
"""The same for kinds that a platform may lack, or have without files. The agent has no records of these kinds."""
STATE_FILE = "platform.json"
"""The file in the state directory that has the `PlatformState`."""
_CONFIG_FILE = Path("/etc/clusterware-head-agent/head-agent.ini")

Objects = dict[str, dict[str, Any]]
"""Objects by uid."""
ObjectsByKind = Mapping[str, Objects]


class PlatformObject(NamedTuple):
    """A `StoredObject` of the platform."""

    kind: str
    uid: str
    name: str | None
    body: dict[str, Any]


class ReferenceSummary(NamedTuple):
    """The names in one answer of the platform."""

    names: frozenset[str]
    """All names in all objects (`find_references`)."""
    empty_kinds: Mapping[str, int]
    """The kinds in which no object refers to a file, each with the number of its objects."""
    files: Mapping[str, tuple[str, ...]] = {}
    """The names in each image and repository that has a file, by `kind/uid` and by `kind/name`."""
    wanted: Mapping[str, str] = {}
    """Such keys that boot configurations name and that are not in `files`, each with its `hold_reason`."""


class PlatformState(Struct, frozen=True):
    """The state that the agent keeps between two answers, also when it restarts."""

    names: frozenset[str] = frozenset()
    """All names in the last complete answer, and in refused answers since."""
    released: dict[str, float] = {}
    """Names that are in no object any more (`release_names`)."""
    accepted: dict[str, str] = {}
    """The kinds that may be empty, each with the `platform_url` for which root confirmed it."""
    files: dict[str, tuple[str, ...]] = {}
    """`ReferenceSummary.files`, and the last entries of objects that are gone while boot configurations name them."""
    held: dict[str, str] = {}
    """The names in those last entries, each with the reason. They are in `names`, too."""


def references_unknown_reason(config: Config) -> Message | None:
    """Return why the configured sources do not know all references, and the ways out. None if they do."""
    if config.root_doubt:
        return Message(
            t"cannot tell whether {config.files.root} is the file store: {config.root_doubt}. Correct that, or set "
            t"[files] root in {_CONFIG_FILE}. Then run: {ctl('setup', root=True)}"
        )
    if not config.needs_platform_url:
        return None
    store = "is the platform's file store"
    if config.store_doubt:
        store = f"may be the platform's file store, because {config.store_doubt} leaves this open"
    return Message(
        t"cannot tell which files are needed: {config.files.root} {store}, and the agent does not read the "
        t"platform's objects. Set [files] platform_url in {_CONFIG_FILE}. Or set [files] records_complete = yes if "
        t"the agent's own records name every file that is needed. Then run: "
        t"{systemctl('reload', 'clusterware-head-agent')}"
    )


def summarize_references(objects: ObjectsByKind) -> ReferenceSummary:
    """Collect the names in all objects. Takes a second for 10,000 objects."""
    names = {name for bodies in objects.values() for body in bodies.values() for name in find_references(body)}
    empty_kinds = {
        kind: len(bodies)
        for kind, bodies in objects.items()
        if kind not in OPTIONAL_KINDS and not any(map(describes_file, bodies.values()))
    }
    listed, files = _flatten(objects), dict[str, tuple[str, ...]]()
    for one in listed:
        if (targets := targets_of(one)) and has_file(one.body):
            files |= dict.fromkeys(map("/".join, targets), tuple(sorted(find_certain_names(one.body))))
    wanted = {link.path: hold_reason(link) for link in find_links_without_file(listed)}
    return ReferenceSummary(frozenset(names), empty_kinds, files, wanted)


def _flatten(objects: ObjectsByKind) -> list[PlatformObject]:
    return [
        PlatformObject(kind, uid, name if isinstance(name := body.get("name"), str) else None, body)
        for kind, bodies in objects.items()
        for uid, body in bodies.items()
    ]


def _paths_in_urls(objects: Objects) -> list[str]:
    names = {name for body in objects.values() for name in find_references(body) if name.startswith("/")}
    return [path for name in names for path in possible_paths(name)]


def unconfirmed_empty_kinds(answer: ReferenceSummary, state: PlatformState, url: str) -> list[str]:
    """Return the kinds that are empty without a confirmation."""
    return [kind for kind in answer.empty_kinds if state.accepted.get(kind) != url]


def update_state(state: PlatformState, answer: ReferenceSummary, url: str, now: float, min_age: float) -> PlatformState:
    """Return the state after an answer. An answer with an unconfirmed empty kind releases no name."""
    accepted = {kind: at for kind, at in state.accepted.items() if kind in answer.empty_kinds and at == url}
    state = replace(state, accepted=accepted)
    if unconfirmed_empty_kinds(answer, state, url):
        return replace(state, names=state.names | answer.names, files={**state.files, **answer.files})
    gone = {key: state.files[key] for key in answer.wanted if key in state.files}
    held = {name: answer.wanted[key] for key, names in gone.items() for name in (*names, key)}
    names = answer.names.union(held) if held else answer.names
    released = release_names(state.released, state.names, names, now, min_age)
    return PlatformState(names, released, accepted, {**gone, **answer.files}, held)


class PlatformObjects(ObjectSource):
    """`ObjectSource` over the platform's REST API. Without `platform_url` it has no objects."""

    def __init__(
        self,
        fetch: Callable[[], Awaitable[ObjectsByKind]],
        stat_files: Callable[[Sequence[str]], Awaitable[Sequence[FileStat]]],
        state_file: PersistentState,
        live: LiveConfig,
        clock: Clock,
        has_reliable_leases: Callable[[], bool] = lambda: True,
    ) -> None:
        self._fetch = fetch
        self._stat_files = stat_files
        self._has_reliable_leases = has_reliable_leases
        self._state = RememberedNames(PlatformState, state_file, STATE_FILE, live)
        self._live = live
        self._clock = clock
        self._last_answer = b"{}"
        """The objects as JSON, which takes a fifth of their memory."""
        self._lock = asyncio.Lock()
        self._error: Unavailable | None = None
        self._readings = self._failed_reading = 0
        """The numbers of the last reading that has started, and of the last one that has failed."""
        self._new_name_callbacks: list[Callable[[], object]] = []

    def on_new_name(self, callback: Callable[[], object]) -> None:
        """Call `callback` when an answer has a name that the last one lacked."""
        self._new_name_callbacks.append(callback)

    @property
    def error(self) -> Unavailable | None:
        """Why the last answer was not usable, or None."""
        return self._error if self._live.config.files.platform_url else None

    @override
    async def list_references(self) -> Set[str]:
        return (await self._read())[1] if self._live.config.files.platform_url else set()

    @override
    async def list_released(self) -> dict[str, Text]:
        if not self._live.config.files.platform_url:
            return {}
        state = await self._state.load()
        cause = "an object of the platform referred to it"
        return {**explain_released(state.released, cause, self._clock, self._min_age), **state.held}

    @property
    def _min_age(self) -> float:
        return effective_min_age(self._live.config.files.min_age, has_reliable_leases=self._has_reliable_leases())

    @override
    async def list_objects(self, *, cached: bool = False) -> Sequence[PlatformObject]:
        if not self._live.config.files.platform_url:
            return ()
        if cached:
            return await asyncio.to_thread(lambda: _flatten(msgspec.json.decode(self._last_answer)))
        return await asyncio.to_thread(_flatten, (await self._read())[0])

    async def accept_empty(self, kind: str) -> bool:
        """Confirm that no object of this kind refers to a file. Raises Conflict if one does.

        The confirmation ends when an object of this kind refers to a file again. Returns whether it is new.
        """
        async with self._lock:
            answer = await self._summarize(await self._fetch())
            if kind not in answer.empty_kinds:
                name = COLLECTION_NAMES[kind]
                raise Conflict(f"cannot accept that there are no {name}: the platform has {name} that refer to files")
            state = await self._state.load()
            accepted = {**state.accepted, kind: self._live.config.files.platform_url}
            await self._save_state(replace(state, accepted=accepted))
            return accepted != state.accepted

    async def _read(self) -> tuple[ObjectsByKind, Set[str]]:
        """Read all objects, and the names in them.

        Callers that wait share the failure of the next reading. Otherwise each would add its timeout to the queue.
        """
        readings_before = self._readings
        async with self._lock:
            if self._error is not None and self._failed_reading > readings_before:
                raise self._error.copy()
            self._readings += 1
            try:
                objects, names = await self._read_and_update_state()
            except Unavailable as err:
                self._error = Unavailable(err.message, code=err.code)  # Without the frames, which hold objects.
                self._failed_reading = self._readings
                raise
            self._error = None
            return objects, names

    async def _read_and_update_state(self) -> tuple[ObjectsByKind, Set[str]]:
        files = self._live.config.files
        before = await self._state.load()
        objects = await self._fetch()
        self._last_answer = await asyncio.to_thread(msgspec.json.encode, objects)
        answer = await self._summarize(objects)
        after = update_state(before, answer, files.platform_url, self._clock.monotonic(), self._min_age)
        await self._save_state(after)
        if not after.names <= before.names:
            for callback in self._new_name_callbacks:
                callback()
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
        return summary._replace(empty_kinds=empty_kinds)

    async def _save_state(self, state: PlatformState) -> None:
        if problem := await self._state.save(state):
            log.warning("Platform references not saved", reason=problem)


def _empty_kinds_message(kinds: Collection[str], counts: Mapping[str, int]) -> Message:
    found = " and ".join(f"none of its {COLLECTION_NAMES[kind]} ({counts[kind]})" for kind in kinds)
    commands = [ctl("files", "accept-empty", COLLECTION_NAMES[kind], root=True) for kind in kinds]
    return Message(
        t"cannot tell which files are needed: the platform says that {found} refers to a file. If that is right, "
        t"run: {reduce(Command.then, commands)}"
    )
