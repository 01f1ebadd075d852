"""What this head has of the files that objects name."""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Awaitable, Callable, Container, Mapping
from typing import Protocol

import msgspec
from msgspec import Struct

from agent.base.advice import Text
from agent.base.endpoint import Endpoint
from agent.base.wire import steps_of
from agent.copies.holders.file_view import Doubt, Holding, Inventory
from agent.copies.local.copy_state import Copy, NamedFile
from agent.copies.wire import CopyState, FailureCause

MAX_FILES = 100_000
MAX_NAME_BYTES = 8 * 2**20
"""The most files in an inventory, and the most bytes of their names. Other heads see the rest as unknown."""
MAX_INVENTORY_BYTES = 16 * 2**20
"""The most bytes that are read of another head's answer."""
MAX_FAILURES, MAX_FAILURE_LENGTH = 20, 300


class InventoryAnswer(Struct, frozen=True):
    """`inventory` is null if the caller already has the one with this `digest`."""

    digest: str
    inventory: Inventory | None


class Transfers(Protocol):
    """What is known about the transfers to this head."""

    async def list_arriving(self) -> set[str]:
        """Return the files that are being fetched, or would be without a command if they were missing."""
        ...

    def last_failure(self, filename: str) -> Text | None:
        """Return why the last fetch of a file failed, or None."""
        ...


class OwnInventory:
    """Looks into this head's store. Methods raise Unavailable if the objects or the store cannot be read."""

    def __init__(
        self,
        list_named: Callable[[], Awaitable[Mapping[str, NamedFile]]],
        look: Callable[[], Awaitable[Mapping[str, Copy]]],
        transfers: Transfers,
    ) -> None:
        self.list_named = list_named
        self._look = look
        self._transfers = transfers

    async def take_inventory(self) -> Inventory:
        """Return the state of the files that objects name."""
        arriving = await self._transfers.list_arriving()  # Before the look, because a transfer may end meanwhile.
        copies = await self._look()
        failures = {name: why for name in copies if (why := self._transfers.last_failure(name))}
        return await asyncio.to_thread(build_inventory, copies, arriving, failures)

    async def answer(self, known_digest: str) -> InventoryAnswer:
        """Return the inventory for another head."""
        inventory = await self.take_inventory()
        digest = await asyncio.to_thread(lambda: hashlib.sha256(msgspec.json.encode(inventory)).hexdigest())
        return InventoryAnswer(digest, None if digest == known_digest else inventory)


def build_inventory(copies: Mapping[str, Copy], arriving: Container[str], failures: Mapping[str, Text]) -> Inventory:
    """Return the state of each file. Beyond the limits, whole files are the first to be left out."""
    files, doubts, size = {}, {}, 0
    for filename in sorted(copies, key=lambda name: (copies[name].is_whole, name))[:MAX_FILES]:
        copy = copies[filename]
        doubt = _find_doubt(copy)
        size += (len(msgspec.json.encode(filename)) + len(doubt or "")) * (2 if doubt or copy.is_outside else 1)
        if size > MAX_NAME_BYTES:
            break
        if copy.state is CopyState.MISSING:
            files[filename] = Holding.FETCHING if filename in arriving else Holding.MISSING
        else:
            files[filename] = Holding.DAMAGED if copy.state is CopyState.DAMAGED else Holding.PRESENT
        if doubt:
            doubts[filename] = doubt
    failed = sorted(filename for filename in failures if files.get(filename) is Holding.MISSING)[:MAX_FAILURES]
    reasons = {filename: str(failures[filename])[:MAX_FAILURE_LENGTH] for filename in failed}
    whole = [filename for filename in failed if reasons[filename] == str(failures[filename])]
    failure_steps = {name: steps for name in whole if (steps := steps_of(failures[name]))}
    outside = frozenset(name for name in files if copies[name].is_outside)
    return Inventory(files, reasons, failure_steps, doubts, outside)


def _find_doubt(copy: Copy) -> Doubt | None:
    if copy.state is CopyState.UNKNOWN:
        return Doubt.DISPUTED if copy.cause is FailureCause.AMBIGUOUS else Doubt.UNREADABLE
    return Doubt.UNREAD if copy.state is CopyState.UNREAD else None


READ_INVENTORY = Endpoint("GET", "/head/files/inventory", InventoryAnswer)
