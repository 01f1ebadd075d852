"""Pauses of the restart policy: for some services, for all, or because of the head's role."""

import math
from collections.abc import Sequence
from datetime import UTC, datetime

from agent.base.clock import Clock
from agent.base.errors import Unavailable
from agent.base.text.advice import Message, Text, moment
from agent.base.text.formatting import rfc3339
from agent.base.text.service_names import short_name
from agent.config import LiveConfig
from agent.services.saved_state import ALL_SERVICES, SavedStateFile


class RestartPauses:
    """The pauses during which the agent restarts no service. Those of an operator survive a restart of the agent."""

    def __init__(self, live: LiveConfig, clock: Clock, saved: SavedStateFile) -> None:
        self._live = live
        self._clock = clock
        self._saved = saved
        self._head_reason: Text = ""
        self._head_until = 0.0

    @property
    def until(self) -> dict[str, str]:
        """Service -> end of the operator's pause (RFC 3339 UTC). `*` means all services."""
        now = self._clock.now().timestamp()
        return {short_name(name): _format_time(end) for name, end in self._saved.state.paused.items() if end > now}

    def reason(self, name: str) -> Text:
        """Return why restarts of a unit are paused. Empty if they are not."""
        now = self._clock.now().timestamp()
        for key, subject in ((name, "its restarts are paused"), (ALL_SERVICES, "all restarts are paused")):
            end = self._saved.state.paused.get(key, 0.0)
            if end > now:
                return Message(t"{subject} {moment(_format_time(end), 'until ')}")
        if self._live.mode.no_restart_reason:
            return self._live.mode.no_restart_reason
        return self._head_reason if self._head_until > now else ""

    def pause_head(self, reason: Text, until: float = math.inf) -> None:
        """Restart no unit before `until`, a Unix time. An empty reason ends the pause."""
        self._head_reason = reason
        self._head_until = until

    async def pause_units(self, units: Sequence[str], seconds: float) -> None:
        """Pause the restarts of units, or of ALL_SERVICES. 0 seconds end their pauses, for ALL_SERVICES every pause.

        Raises Unavailable, and changes nothing, if the pauses cannot be saved.
        """
        end = self._clock.now().timestamp() + seconds
        before = self._saved.state.paused
        if seconds:
            self._saved.state.paused = before | dict.fromkeys(units, end)
        elif ALL_SERVICES in units:
            self._saved.state.paused = {}
        else:
            self._saved.state.paused = {unit: until for unit, until in before.items() if unit not in units}
        try:
            await self._saved.save()
        except Unavailable:
            self._saved.state.paused = before
            raise


def _format_time(timestamp: float) -> str:
    return rfc3339(datetime.fromtimestamp(timestamp, UTC))
