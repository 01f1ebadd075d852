"""Notices that the bus or systemd hangs. Without that, a lack of signals would look like a lack of changes."""

import asyncio
from collections.abc import Callable

from agent.systemd.proxy import SystemdProxy
from agent.systemd.units import SystemdSilent

MAX_SILENCE = 30.0
"""Seconds for which the states of the units stay valid after the last answer of systemd."""
_PING_TIMEOUT = 3600.0
"""Seconds. The bus counts a call against its limit until it is answered, so one call waits instead of many."""


class Liveness:
    """Calls `on_silence` if `restart` is not called for `max_silence` seconds."""

    def __init__(self, max_silence: float, on_silence: Callable[[SystemdSilent], None]) -> None:
        self.ping_interval = max_silence / 3
        self._max_silence = max_silence
        self._on_silence = on_silence
        self._timer: asyncio.TimerHandle | None = None
        self._waits_for_bus = False

    def expect_bus(self) -> None:
        """Count the silence from now, for a new connection."""
        self._waits_for_bus = True
        self.restart()

    def restart(self) -> None:
        """Count the silence from now, as after an answer of systemd. Its earlier signals arrive before an answer."""
        self.cancel()
        self._timer = asyncio.get_running_loop().call_later(self._max_silence, self._expire)

    def cancel(self) -> None:
        """Expect no answer until the next `restart`."""
        if self._timer is not None:
            self._timer.cancel()

    async def ping(self, systemd: SystemdProxy) -> bool:
        """Wait for an answer of the bus, then of systemd. False if systemd is not on the bus. Raises BusError."""
        self._waits_for_bus = True
        try:
            is_on_bus = await systemd.is_on_bus(timeout=_PING_TIMEOUT)
        finally:
            self._waits_for_bus = False
        if is_on_bus:
            await systemd.version(timeout=_PING_TIMEOUT)
        return is_on_bus

    def _expire(self) -> None:
        self._on_silence(SystemdSilent(is_bus=self._waits_for_bus))
