"""Renews this head's certificate before it expires, and after this head's addresses change."""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.host.addresses import reachable_addresses
from agent.base.jobs.loops import Loop, Loops, Pause, seconds_until_next
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import IdentityFiles

CHECK_INTERVAL = 60.0
"""Seconds between two checks. A check takes a millisecond."""
ADDRESS_INTERVAL = 3.0
"""Seconds between two reads of this head's addresses. The sandbox has no netlink socket, which would report changes.

Until the certificate names a new address, other heads refuse this head's etcd there.
"""


class CertificateRenewer:
    """Has the present identity. Calls `on_change` with each new one, and repeats the call until it succeeds."""

    def __init__(
        self,
        disks: Disks,
        files: IdentityFiles,
        identity: HeadIdentity,
        clock: Clock,
        loops: Loops,
        on_change: Callable[[HeadIdentity], Awaitable[object]],
    ) -> None:
        self._disks = disks
        self.identity = identity
        self._notified_identity = identity
        self._files = files
        self._clock = clock
        self._on_change = on_change
        self._lock = asyncio.Lock()
        self._addresses_changed = asyncio.Event()
        self._loops = loops
        self._loop: Loop = loops.add("certificate", CHECK_INTERVAL)

    async def run(self) -> None:
        """Check for ever."""
        await self._loops.run_periodically(self._loop, self.check, wake=self._addresses_changed)

    async def watch_addresses(self, is_reached_at: Callable[[str], bool]) -> None:
        """Start a check whenever this head's addresses change. Save the address at which other heads reach it."""
        known, saved = set(self.identity.addresses), None

        async def compare() -> Pause:
            nonlocal known, saved
            if (present := set(reachable_addresses())) != known:
                known = present
                self._addresses_changed.set()
            if (address := self.identity.address) and address != saved and is_reached_at(address):
                with contextlib.suppress(Unavailable):  # The disk is full.
                    await self._disks.state.run(self._files.save_reached_address, address)
                    saved = address
                    if self.identity.lost_address:
                        self._addresses_changed.set()
            return Pause(seconds_until_next(self._clock.now().timestamp(), ADDRESS_INTERVAL))

        await self._loops.run_unwatched("addresses", ADDRESS_INTERVAL, compare, delay=ADDRESS_INTERVAL)

    async def check(self) -> None:
        """Issue a new certificate if necessary. Raises Unavailable if the files cannot be read or written."""
        async with self._lock:
            self.identity = await self._disks.state.run(self._files.load_or_issue, self._clock.now())
            if self._notified_identity != self.identity:
                identity = self.identity
                await self._on_change(identity)
                self._notified_identity = identity
