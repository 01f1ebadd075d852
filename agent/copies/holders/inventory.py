"""This head's inventory: the state of each file that objects name, in the form that other heads receive."""

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Container, Mapping

import msgspec
from msgspec import Struct

from agent.base.api.endpoint import Endpoint
from agent.base.api.wire import steps_of
from agent.base.text.advice import Text
from agent.copies.background.replicator import Replicator
from agent.copies.holders.file_view import Doubt, Holding, Inventory
from agent.copies.local.copy_state import Copy
from agent.copies.local.named_files import NamedFile
from agent.copies.wire import CopyState, FailureCause

MAX_FILES = 100_000
MAX_NAME_BYTES = 8 * 2**20
"""The most files in an inventory, and the most bytes of their names. Other heads see the rest as unknown."""
MAX_INVENTORY_BYTES = 16 * 2**20
"""The most bytes that are read of another head's answer."""
MAX_FAILURES = 20
MAX_FAILURE_LENGTH = 300
"""The most failed fetches that an inventory explains, and the most characters of each reason."""


class InventoryAnswer(Struct, frozen=True):
    """`inventory` is null if the caller already has the one with this `digest`."""

    digest: str
    inventory: Inventory | None


READ_INVENTORY = Endpoint("GET", "/head/files/inventory", InventoryAnswer)


class OwnInventory:
    """The source of this head's inventory. Methods raise Unavailable if the objects or the store cannot be read."""

    def __init__(
        self,
        list_named: Callable[[], Awaitable[Mapping[str, NamedFile]]],
        inspect: Callable[[], Awaitable[Mapping[str, Copy]]],
        replicator: Replicator,
    ) -> None:
        self.list_named = list_named
        self._inspect = inspect
        self._replicator = replicator

    async def take_inventory(self) -> Inventory:
        """Return the state of the files that objects name."""
        # In the other order, a file whose transfer ends between the two calls would be reported as missing.
        arriving = await self._replicator.list_arriving()
        copies = await self._inspect()
        failures = {name: reason for name in copies if (reason := self._replicator.last_failure(name))}
        return await asyncio.to_thread(build_inventory, copies, arriving, failures)

    async def answer(self, known_digest: str) -> InventoryAnswer:
        """Return the inventory for another head, or only its digest if that head already has it."""
        inventory = await self.take_inventory()
        digest = await asyncio.to_thread(lambda: hashlib.sha256(msgspec.json.encode(inventory)).hexdigest())
        if digest == known_digest:
            return InventoryAnswer(digest, None)
        return InventoryAnswer(digest, inventory)


def build_inventory(copies: Mapping[str, Copy], arriving: Container[str], failures: Mapping[str, Text]) -> Inventory:
    """Return the state of each file. Beyond the limits, whole files are the first to be left out."""
    files = {}
    doubts = {}
    total_bytes = 0
    for filename in sorted(copies, key=lambda name: (copies[name].is_whole, name))[:MAX_FILES]:
        copy = copies[filename]
        doubt = _find_doubt(copy)
        entry_bytes = len(msgspec.json.encode(filename)) + len(doubt or "")
        if doubt or copy.is_outside or copy.is_rebuilt:
            entry_bytes *= 2  # The name is also in `doubts`, `outside` or `rebuilt`.
        total_bytes += entry_bytes
        if total_bytes > MAX_NAME_BYTES:
            break
        files[filename] = _find_holding(copy, is_arriving=filename in arriving)
        if doubt:
            doubts[filename] = doubt

    reasons = {}
    failure_steps = {}
    failed = sorted(filename for filename in failures if files.get(filename) is Holding.MISSING)
    for filename in failed[:MAX_FAILURES]:
        reason = str(failures[filename])
        reasons[filename] = reason[:MAX_FAILURE_LENGTH]
        # The steps of a truncated reason would not match its text.
        if len(reason) <= MAX_FAILURE_LENGTH and (steps := steps_of(failures[filename])):
            failure_steps[filename] = steps
    outside = frozenset(name for name in files if copies[name].is_outside)
    rebuilt = frozenset(name for name in files if copies[name].is_rebuilt)
    return Inventory(files, reasons, failure_steps, doubts, outside, rebuilt)


def _find_holding(copy: Copy, *, is_arriving: bool) -> Holding:
    if copy.state is CopyState.MISSING:
        return Holding.FETCHING if is_arriving else Holding.MISSING
    if copy.state is CopyState.DAMAGED:
        return Holding.DAMAGED
    return Holding.PRESENT


def _find_doubt(copy: Copy) -> Doubt | None:
    if copy.state is CopyState.UNKNOWN:
        return Doubt.DISPUTED if copy.cause is FailureCause.AMBIGUOUS else Doubt.UNREADABLE
    if copy.state is CopyState.UNREAD:
        return Doubt.UNREAD
    return None
