"""State about services that survives a restart of the agent: stops, restarts, pauses, unfinished requests."""

import asyncio
from dataclasses import replace
from typing import Any

import msgspec
import structlog
from msgspec import Struct, field

from agent.base.errors import Unavailable
from agent.base.state_file import PersistentState, Timestamp
from agent.services.state.unit_status import runs_to_completion
from agent.services.wire import ServiceAction
from agent.systemd.dbus_interface import is_valid_service_name
from agent.systemd.stop_causes import StopCause
from agent.systemd.units import CLEAN_EXIT, Unit

log = structlog.get_logger()

STATE_FILE = "services.json"
RECENT_BOOT = 300.0
"""Seconds. Without saved state, an agent that starts within this time after a boot assumes a reboot."""
ALL_SERVICES = "*"
"""The key of a pause for all services."""


class UnitFailure(Struct):
    """The last failure of a unit. `stopped`: an operator stopped the unit before or after it failed."""

    since: int
    stopped: bool


class PropagatedStop(Struct):
    """A stop of a service because of another unit. `since` is `Unit.since` of the service."""

    since: int
    unit: str
    cause: StopCause
    is_outage: bool = False
    """Nobody has asked for the end of the other unit."""


class InterruptedRequest(Struct):
    """The remaining actions of a request. The first one may have begun at `began`, in seconds since 1970."""

    units: list[str]
    actions: list[str]
    began: Timestamp


class SavedState(Struct):
    """The content of the file. Times are in seconds since 1970."""

    boot: int = 0
    """The boot time, as in UnitSnapshot. The state of units is valid for this boot only."""
    failures: dict[str, UnitFailure] = field(default_factory=dict)
    part_failures: dict[str, dict[str, UnitFailure]] = field(default_factory=dict)
    """The failures of the parts that the agent does not follow, by group and part."""
    stops: dict[str, int] = field(default_factory=dict)
    """Units that an operator stopped without an error, with their `Unit.since`."""
    waiting: dict[str, int] = field(default_factory=dict)
    """Units that are down only because a required unit was down, with their `Unit.since`."""
    propagated_stops: dict[str, PropagatedStop] = field(default_factory=dict)
    restarts: dict[str, list[Timestamp]] = field(default_factory=dict)
    paused: dict[str, Timestamp] = field(default_factory=dict)
    """The end of the pause of each unit, or of ALL_SERVICES."""
    sequences: dict[str, InterruptedRequest] = field(default_factory=dict)
    """The requests that have not finished, by a random key."""
    daemons: set[str] = field(default_factory=set)
    """The units whose daemon the agent has seen run, also before a reboot. A job that has completed is no daemon."""


def _decode_state(content: dict[str, Any]) -> SavedState:
    """Decode the valid entries. One that is damaged, or from a newer agent, must not end the pauses of the others."""
    valid: dict[str, Any] = {}
    for name, value in content.items():
        if isinstance(value, dict) and _is_valid({name: {}}):
            valid[name] = {key: entry for key, entry in value.items() if _is_valid({name: {key: entry}}, key)}
        elif not isinstance(value, dict) and _is_valid({name: value}):
            valid[name] = value
    state = msgspec.convert(valid, SavedState)
    state.sequences = {key: request for key, request in state.sequences.items() if _can_resume(request)}
    return state


def _is_valid(part: dict[str, Any], key: str = "") -> bool:
    """Return whether a part of the file has the right type and range. Logs a warning if not."""
    try:
        msgspec.convert(part, SavedState)
    except msgspec.ValidationError as err:
        place = f"{STATE_FILE}: {key[:200]}" if key else STATE_FILE
        log.warning(
            "Saved state of services not readable",
            reason=f"{place}: {err}",
            todo="this entry is lost. Check the services and their pauses",
        )
        return False
    return True


def _can_resume(request: InterruptedRequest) -> bool:
    """Return whether this version can run a saved request. Logs a warning if not."""
    if not request.actions or not set(request.actions) <= set(ServiceAction):
        problem = "has no action, or one that this version lacks"
    elif not request.units or not all(map(is_valid_service_name, request.units)):
        problem = "has no service, or an invalid name"
    else:
        return True
    reason = f"the request in {STATE_FILE} {problem}"
    log.warning("Interrupted request dropped", unit=request.units, action=request.actions, reason=reason)
    return False


def _recall_failure(saved: dict[str, UnitFailure], unit: Unit, *, is_stopped: bool) -> UnitFailure:
    """Return the saved record of a unit's present failure, or else a new one."""
    known = saved.get(unit.name)
    if known is None or known.since != unit.since:
        return UnitFailure(unit.since, is_stopped)
    return known


class SavedStateFile:
    """The saved state and its file."""

    def __init__(self, file: PersistentState | None) -> None:
        """Without a `file`, the state is lost at the end of the process."""
        self._file = file
        self._written_json = msgspec.json.encode(SavedState())
        self._lock = asyncio.Lock()
        self.state = SavedState()

    @property
    def unit_names(self) -> set[str]:
        """The units that have run, or were stopped or restarted."""
        return {*self.state.daemons, *self.state.stops, *self.state.restarts}

    async def load(self) -> None:
        """Read the file. Log a warning for each part that is not valid, and start without it."""
        if self._file is None:
            return
        try:
            self.state = _decode_state(await self._file.read() or {})
        except Unavailable as err:
            log.warning(
                "Saved state of services not readable",
                reason=str(err),
                todo="earlier pauses and stops are lost. Pause the services again",
            )
        self._written_json = msgspec.json.encode(self.state)

    def detect_reboot(self, boot: int, now: float) -> bool:
        """Forget the state of units before a reboot. Returns whether this is the agent's first start after a boot.

        `boot` is the boot time in microseconds since 1970, `now` is in seconds since 1970.
        """
        if self.state.boot:
            has_rebooted = self.state.boot != boot
        else:
            uptime = now - boot / 1e6
            has_rebooted = uptime < RECENT_BOOT
        if has_rebooted:
            self.state = SavedState(
                paused=self.state.paused, sequences=self.state.sequences, daemons=self.state.daemons
            )
        self.state.boot = boot
        return has_rebooted

    async def save(self) -> None:
        """Write the state to disk if it has changed. Raises Unavailable."""
        async with self._lock:  # The restart policy and several requests can save at the same time.
            content = msgspec.json.encode(self.state)
            if self._file is not None and content != self._written_json:
                await self._file.write(msgspec.json.decode(content))
                self._written_json = content

    def restore_stopped(self, unit: Unit) -> Unit:
        """The unit, with `stop_requested` from the saved state.

        systemd does not record a stop after a failure.
        """
        if unit.is_active:
            self.state.waiting.pop(unit.name, None)
            self.state.stops.pop(unit.name, None)
        if unit.active_state != "failed":
            self.state.failures.pop(unit.name, None)
            return unit
        known = _recall_failure(self.state.failures, unit, is_stopped=unit.stop_requested)
        self.state.failures[unit.name] = known
        return replace(unit, stop_requested=known.stopped)

    def restore_parts(self, group: Unit) -> Unit:
        """The unit, with each part failed or stopped as when the agent first saw that failure.

        The evidence does not last: a daemon that ends after STOPPING=1 has the timestamps of a requested stop,
        and a unit to which a part is bound can recover, or fail later.
        """
        saved = self.state.part_failures.pop(group.name, {})
        parts = sorted((*group.failed_parts, *group.stopped_parts), key=lambda part: part.name)
        if not parts:
            return group
        known = {part.name: _recall_failure(saved, part, is_stopped=part in group.stopped_parts) for part in parts}
        self.state.part_failures[group.name] = known
        return replace(
            group,
            failed_parts=tuple(part for part in parts if not known[part.name].stopped),
            stopped_parts=tuple(part for part in parts if known[part.name].stopped),
        )

    def record_run(self, unit: Unit) -> bool:
        """Record that the daemon of a unit runs, or that it has completed its work. Returns whether that is new."""
        # systemd signals the exit of the process first, while the unit still has the job that may have caused it.
        is_completing = unit.main_exit == CLEAN_EXIT and not (unit.job_id or unit.has_ended or unit.main_pid)
        if is_completing or unit.has_completed:
            was_known = self.has_run(unit.name)
            self.state.daemons.discard(unit.name)
            return was_known
        # These cannot be enabled, and a socket may start one for each connection.
        if unit.sub_state != "running" or unit.file_state in ("static", "transient") or self.has_run(unit.name):
            return False
        self.state.daemons.add(unit.name)
        return True

    def has_run(self, name: str) -> bool:
        """Return whether the agent has seen the daemon of a unit run."""
        return name in self.state.daemons

    def record_stop(self, unit: Unit) -> None:
        """Record that an operator stopped a unit."""
        if (known := self.state.failures.get(unit.name)) is not None:
            known.stopped = True
        elif unit.active_state == "inactive" and not runs_to_completion(unit) and unit.condition_met:
            self.state.stops[unit.name] = unit.since

    def was_stopped(self, unit: Unit) -> bool:
        """Return whether an operator stopped the unit, and not systemd because of a requirement."""
        return self.state.stops.get(unit.name) == unit.since and unit.name not in self.state.waiting

    def forget(self, name: str) -> None:
        """Forget a unit that does not exist any more. Keep its pause: the unit may come back."""
        for by_unit in (self.state.failures, self.state.stops, self.state.waiting, self.state.restarts):
            by_unit.pop(name, None)
        self.state.part_failures.pop(name, None)
        self.state.daemons.discard(name)
