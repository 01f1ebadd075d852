"""What the agent must still read from systemd, because a signal has announced a change without its content."""

import asyncio
from collections.abc import Collection
from contextlib import suppress
from enum import Enum, auto

REFRESH_TIMEOUT = 2.0
"""Seconds to wait, after a job, until the changes that it caused have been read."""


class Read(Enum):
    """The kinds of reads, the most urgent first."""

    FULL = auto()
    """All units, with their triggers and faults. It replaces the other reads."""
    UNITS = auto()
    """Single units, such as those that systemd has just loaded."""
    TRIGGERS = auto()
    FAULTS = auto()


class PendingReads:
    """The reads that are due. Signals call `request_*`, and a read calls `take_*` when it begins.

    So a signal that arrives during a read causes another one.
    """

    def __init__(self) -> None:
        self._is_full_read_due = False
        self._units: set[str] = set()
        self._triggers: set[str] = set()
        self._are_faults_due = False
        self._wake = asyncio.Event()
        self._current = asyncio.Event()

    @property
    def next_read(self) -> Read | None:
        """The most urgent read that is due."""
        if self._is_full_read_due:
            return Read.FULL
        if self._units:
            return Read.UNITS
        if self._triggers:
            return Read.TRIGGERS
        if self._are_faults_due:
            return Read.FAULTS
        return None

    def request_full_read(self) -> None:
        """Have all units read."""
        self._is_full_read_due = True
        self._on_request()

    def request_unit(self, name: str) -> None:
        """Have one unit read."""
        self._units.add(name)
        self._on_request()

    def request_trigger(self, name: str) -> None:
        """Have a socket, a timer or a path read."""
        self._triggers.add(name)
        self._on_request()

    def request_faults(self) -> None:
        """Have the faults of all units read."""
        self._are_faults_due = True
        self._on_request()

    def _on_request(self) -> None:
        self._current.clear()
        self.wake()

    def take_all(self) -> None:
        """Forget all requests, because a full read begins."""
        self._is_full_read_due = False
        self._units.clear()
        self._triggers.clear()
        self._are_faults_due = False

    def take_units(self) -> set[str]:
        """Return and forget the requested units."""
        names = self._units
        self._units = set()
        return names

    def take_triggers(self) -> set[str]:
        """Return and forget the requested triggers."""
        names = self._triggers
        self._triggers = set()
        return names

    def take_faults(self) -> None:
        """Forget the request for the faults, because their read begins."""
        self._are_faults_due = False

    def wake(self) -> None:
        """End the reader's wait for a request."""
        self._wake.set()

    def acknowledge_wake(self) -> None:
        """Record that the reader is awake, so that its next wait lasts until a new request."""
        self._wake.clear()

    async def wait_for_request(self, timeout: float, polled: Collection[str]) -> None:
        """Wait for a request. After `timeout` seconds, the `polled` units are due, but still count as current."""
        try:
            async with asyncio.timeout(timeout):
                await self._wake.wait()
        except TimeoutError:
            self._units.update(polled)

    @property
    def is_current(self) -> bool:
        """True if all requested reads have ended."""
        return self._current.is_set()

    def mark_current(self) -> None:
        """Record that the last of the requested reads has ended."""
        self._current.set()

    async def wait_until_current(self) -> None:
        """Wait until all requested reads have ended, for REFRESH_TIMEOUT at most."""
        if self.is_current:
            return  # The timer would cost a tenth of a request.
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_TIMEOUT):
                await self._current.wait()
