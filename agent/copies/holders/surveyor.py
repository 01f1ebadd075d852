"""Asks the heads which files they have. It keeps their last answers on the disk, for the time when one is down."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from datetime import datetime, timedelta
from typing import Annotated

import msgspec
from msgspec import Struct

from agent.base.environment import Clock
from agent.base.errors import AgentError, Unavailable
from agent.base.formatting import rfc3339
from agent.base.loops import Loops, Pause
from agent.base.persistent_state import MAX_TIMESTAMP, PersistentState
from agent.config import LiveConfig
from agent.copies import compat
from agent.copies.holders.file_view import FileView, Holding, Inventory
from agent.copies.holders.inventory import MAX_INVENTORY_BYTES, READ_INVENTORY, OwnInventory
from agent.copies.wire import HeadAnswer
from agent.heads.sole_files import SoleFiles
from agent.peers.head_status import ClusterView, HeadState
from agent.peers.messages import PeerClient
from agent.records.record import OBJECT_KINDS, Kind
from agent.tls.cluster_members import ClusterMembers, Head

STATE_FILE = "holders.json"
QUICK_TIMEOUT, PATIENT_TIMEOUT = 1.2, 5.0
"""Seconds for the answers of the heads: for a report or a list, and before a head goes."""
INTERVAL = 60.0
"""Seconds between two surveys that nobody asked for."""
MIN_PAUSE, PAUSE_PER_FILE = 1.0, 0.001
"""Seconds after each of them in which a change of objects starts no other. Each file costs every head a `stat`."""
SAVE_INTERVAL = timedelta(minutes=10)
"""An answer that has not changed is written again after this time, for its date."""
MAX_AGE = 5 * INTERVAL
"""Seconds after which the result of a survey counts no longer."""
_OwnAnswer = tuple[set[str] | None, Inventory | None, str | None]


class SavedInventory(Struct, frozen=True):
    """The last answer of a head."""

    digest: str
    inventory: Inventory
    as_of: Annotated[datetime, msgspec.Meta(tz=True)]

    def __post_init__(self) -> None:
        if not 0 <= self.as_of.timestamp() <= MAX_TIMESTAMP:
            raise ValueError("as_of is out of range")


class HolderSurveyor:
    """The cluster's view of the files."""

    def __init__(
        self,
        own: OwnInventory,
        members: Callable[[], ClusterMembers],
        head_states: Callable[[], ClusterView],
        peers: PeerClient,
        state: PersistentState,
        live: LiveConfig,
        clock: Clock,
    ) -> None:
        self._own = own
        self._members = members
        self._head_states = head_states
        self._peers = peers
        self._state = state
        self._live = live
        self._clock = clock
        self._remembered: dict[str, SavedInventory] = {}
        self._saved: dict[str, SavedInventory] | None = None
        self._must_survey = asyncio.Event()
        self._must_save = asyncio.Event()
        self._last, self._surveyed_at = FileView(""), 0.0

    @property
    def last(self) -> FileView:
        """The result of the last survey. If that is too old, nothing is known."""
        return self._last if self._clock.monotonic() - self._surveyed_at <= MAX_AGE else FileView("")

    async def list_outside(self) -> frozenset[str]:
        """Return the files behind a link that leads out of this head's store. Raises Unavailable."""
        return (await self._own.take_inventory()).outside

    async def list_damaged(self) -> set[str]:
        """Return the files whose copy on this head is damaged. Raises Unavailable."""
        return {name for name, held in (await self._own.take_inventory()).files.items() if held is Holding.DAMAGED}

    async def refresh(self) -> None:
        """Survey, with patience."""
        with suppress(Unavailable):  # The database has a finding of its own.
            await self.survey(PATIENT_TIMEOUT)

    async def survey(self, timeout: float = QUICK_TIMEOUT) -> FileView:
        """Ask all heads now. One that does not answer in time is unknown. Raises Unavailable without the members."""
        members, states = self._members(), self._head_states().statuses
        await self._load()
        heads = {  # A head without a version has no agent.
            uid: head
            for uid, head in sorted(members.heads.items())
            if not head.witness and (head.version or uid == members.self_uid)
        }
        others = [uid for uid in heads if uid != members.self_uid]
        old = [uid for uid in others if compat.runs_0_2(heads[uid])]
        old = [uid for uid in old if uid in states and states[uid].state is HeadState.UP]

        async def look_and_compare() -> tuple[_OwnAnswer, dict[str, set[str]]]:
            here = await self._look_here(timeout, has_store=members.self_uid in heads)
            lacks_some = here[1] is not None and Holding.MISSING in here[1].files.values()
            # An agent of 0.2 asks the platform for each answer.
            asked = old if lacks_some or not self._live.config.files.platform_url else []
            return here, await compat.ask_missing_files(self._peers, asked, timeout)

        ((filenames, own, own_reason), lacking), answers = await asyncio.gather(
            look_and_compare(),
            asyncio.gather(
                *(self._ask(uid, heads[uid], states[uid].state if uid in states else None, timeout) for uid in others)
            ),
        )
        reasons = {members.self_uid: own_reason, **dict(zip(others, answers, strict=True))}
        self._remembered = {uid: last for uid, last in self._remembered.items() if uid in others}
        if self._is_worth_saving(reasons):
            self._must_save.set()
        inventories = {uid: last.inventory for uid, last in self._remembered.items()}
        dates = {uid: rfc3339(last.as_of) for uid, last in self._remembered.items()}
        if own is not None:
            inventories[members.self_uid], dates[members.self_uid] = own, rfc3339(self._clock.now())
        is_complete = filenames is not None
        if filenames is None:
            filenames = {filename for inventory in inventories.values() for filename in inventory.files}
        names = members.names
        self._last = FileView(
            members.self_uid,
            await asyncio.to_thread(sorted, filenames),
            {uid: HeadAnswer(names[uid], reasons[uid] is None, reasons[uid], dates.get(uid)) for uid in heads},
            inventories,
            can_sync=not self._live.config.store_from_platform,
            is_complete=is_complete,
            lacking_on_0_2=lacking,
            down=[uid for uid in others if uid in states and states[uid].state is HeadState.DOWN],
        )
        self._surveyed_at = self._clock.monotonic()
        return self._last

    async def sole_files(self, uids: Collection[str]) -> dict[str, SoleFiles]:
        """Return the files that only these heads have, by uid. Raises Unavailable without the members."""
        view = await self.survey(PATIENT_TIMEOUT)
        return await asyncio.to_thread(lambda: {uid: view.sole_files(uid, uids) for uid in uids})

    def on_change(self, kinds: frozenset[Kind]) -> None:
        """Ask again soon if objects or heads have changed."""
        if Kind.HEAD in kinds or (len(self.last.heads) != 1 and not kinds.isdisjoint(OBJECT_KINDS)):
            self._must_survey.set()

    async def run_surveys(self, loops: Loops) -> None:
        """Keep `last` and the memory current. Never returns."""
        await loops.run_unwatched("surveys", INTERVAL, self._refresh, wake=self._must_survey)

    async def run_saving(self, loops: Loops) -> None:
        """Write the answers to the disk, so that no survey waits for it. Never returns."""
        await self._must_save.wait()
        await loops.run_unwatched("saving of surveys", INTERVAL, self._save, wake=self._must_save)

    async def _refresh(self) -> Pause:
        await self.refresh()
        return Pause(INTERVAL, rest=MIN_PAUSE + PAUSE_PER_FILE * len(self.last.filenames))

    async def _save(self) -> Pause:
        remembered = dict(self._remembered)
        with suppress(Unavailable):  # The next survey tries again, and a full disk has a finding of its own.
            await self._state.write(await asyncio.to_thread(msgspec.to_builtins, remembered))
            self._saved = remembered
        return Pause(None)

    async def _load(self) -> None:
        if self._saved is not None:
            return
        saved: dict[str, SavedInventory] = {}
        with suppress(Unavailable, msgspec.ValidationError):  # Then nothing is known of a head until it answers.
            saved = msgspec.convert(await self._state.read() or {}, dict[str, SavedInventory])
        self._saved, self._remembered = saved, saved | self._remembered

    def _is_worth_saving(self, reasons: Mapping[str, str | None]) -> bool:
        saved = self._saved or {}
        return saved.keys() != self._remembered.keys() or any(
            last.digest != saved[uid].digest
            or abs(last.as_of - saved[uid].as_of) > (SAVE_INTERVAL if reasons[uid] is None else timedelta())
            for uid, last in self._remembered.items()
        )

    async def _look_here(self, timeout: float, *, has_store: bool) -> _OwnAnswer:
        """Return the files that objects name, this head's inventory, and why one of them is unknown."""
        filenames = None
        try:
            async with asyncio.timeout(timeout):
                filenames = set(await self._own.list_named())
                return filenames, await self._own.take_inventory() if has_store else None, None
        except Unavailable:
            return filenames, None, "it cannot read its objects or its file store"
        except TimeoutError:
            return filenames, None, "it did not answer in time"

    async def _ask(self, uid: str, head: Head, state: HeadState | None, timeout: float) -> str | None:
        """Ask a head, and remember its answer. Returns why there is none."""
        if state is HeadState.DOWN or (state is HeadState.SUSPECT and timeout <= QUICK_TIMEOUT):
            return f"it is {state}"
        if compat.runs_0_2(head):
            return compat.TOO_OLD
        last = self._remembered.get(uid)
        path = READ_INVENTORY.query(known=last.digest if last else None).path
        try:
            response = await self._peers.request(uid, "GET", path, timeout=timeout, largest=MAX_INVENTORY_BYTES)
        except AgentError:
            return "it did not answer"
        if response.status != 200:
            return f"it answered with the error {response.code or response.status}"
        with suppress(msgspec.ValidationError):
            answer = await asyncio.to_thread(READ_INVENTORY.decode, response.data)
            inventory = last.inventory if last and last.digest == answer.digest else answer.inventory
            if inventory is not None:
                self._remembered[uid] = SavedInventory(answer.digest[:64], inventory, self._clock.now())
                return None
        return "its answer is not valid"
