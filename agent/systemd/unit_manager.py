"""Follows systemd's units by D-Bus signals, and runs jobs on them."""

from __future__ import annotations

import asyncio
import os
import random
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, TypeVar

from agent.base.distribution import local_bindings_command
from agent.base.errors import DependencyFailed, NotFound, TimedOut, Unavailable
from agent.systemd import unit_details
from agent.systemd.bus import IMPORT_ERROR, BusConnection, BusError, GLibThread
from agent.systemd.dbus_interface import (
    DBUS_NAME,
    MANAGER_INTERFACE,
    PROPERTIES_INTERFACE,
    SERVICE_INTERFACE,
    SYSTEMD_NAME,
    UNIT_INTERFACE,
    UNLOADED_FIELDS,
    UnitFields,
    UnitFilter,
    apply_fields,
    helper_unit,
    is_helper_unit,
    keep_known_fields,
    parse_properties_changed,
    to_agent_error,
    unit_name,
    unit_path,
)
from agent.systemd.jobs import UNKNOWN_RESULT, JobResults
from agent.systemd.proxy import CALL_TIMEOUT, SystemdProxy
from agent.systemd.triggers import is_trigger, read_triggers
from agent.systemd.units import (
    JobEnded,
    JobType,
    SystemdDisconnected,
    Trigger,
    TriggersChanged,
    Unit,
    UnitChanged,
    UnitDetails,
    UnitEvent,
    UnitRemoved,
    UnitSnapshot,
)

T = TypeVar("T")

SYSTEM_BUS = "unix:path=/run/dbus/system_bus_socket"
MIN_RECONNECT_DELAY, MAX_RECONNECT_DELAY = 0.05, 5.0
"""Seconds between attempts to connect. The delay doubles after each failure."""

REFRESH_TIMEOUT = 2.0
"""Seconds to wait, after a job, until the changes that it caused have been read."""

RECONNECT_TIMEOUT = 2.0
"""Seconds that a call waits for systemd to come back to the bus. It leaves the bus during a daemon-reexec."""

FROZEN_INTERVAL = 1.0
"""Seconds."""

MAX_PARALLEL_HELPERS = 4
"""How many units are enabled or disabled at once. Each time, systemd reloads all units and answers no calls."""

JOB_METHODS = {
    JobType.START: "StartUnit",
    JobType.STOP: "StopUnit",
    JobType.RESTART: "RestartUnit",
    JobType.RELOAD: "ReloadUnit",
}


class SystemdUnitManager:
    """The ServiceManager for systemd. Connects to `address`, DBUS_SYSTEM_BUS_ADDRESS or the standard socket."""

    def __init__(self, address: str | None = None) -> None:
        self._address = address or os.environ.get("DBUS_SYSTEM_BUS_ADDRESS") or SYSTEM_BUS
        self.todo = IMPORT_ERROR and f"run `{local_bindings_command()}`, then restart the agent"
        """What the operator must do before the agent can connect at all."""
        self._selection = UnitFilter(())
        self._on_event: Callable[[UnitEvent], None] = lambda _event: None
        self._systemd: SystemdProxy | None = None
        """None while systemd is not on the bus."""
        self._connected = asyncio.Event()
        self._job_results = JobResults()
        self._units: dict[str, Unit] = {}
        self._file_states: dict[str, str] = {}
        self._wake = asyncio.Event()
        self._full_read_due = False
        self._newly_loaded: set[str] = set()
        """Units that systemd has loaded and the agent has not read yet."""
        self._triggers: tuple[Trigger, ...] = ()
        self._triggers_due = False
        self._reloading = False
        """True during a daemon-reload. systemd then signals that all units disappear and come back."""
        self._up_to_date = asyncio.Event()
        """Set when all signalled changes have been read."""
        self._changes_during_read: list[tuple[str, UnitFields]] | None = None
        """Changes that were signalled during the current read. They are newer than its result."""
        self._helper_slots = asyncio.Semaphore(MAX_PARALLEL_HELPERS)

    def select_units(self, patterns: Sequence[str]) -> None:
        """See ServiceManager."""
        if tuple(patterns) != self._selection.patterns:
            self._selection = UnitFilter(patterns)
            self._request_full_read()

    async def run(self, on_event: Callable[[UnitEvent], None]) -> None:
        """See ServiceManager."""
        self._on_event = on_event
        if self.todo:
            on_event(SystemdDisconnected(f"services need PyGObject ({IMPORT_ERROR})", self.todo))
            await asyncio.Event().wait()
        thread = GLibThread()
        pause = MIN_RECONNECT_DELAY
        try:
            while True:
                try:
                    bus = await BusConnection.open(thread, self._address, self._wake.set, timeout=CALL_TIMEOUT)
                except BusError as err:
                    on_event(SystemdDisconnected(f"cannot connect to the system bus: {err.message}"))
                else:
                    if await self._track_units(bus):
                        pause = MIN_RECONNECT_DELAY
                await asyncio.sleep(pause * random.uniform(0.8, 1.2))
                pause = min(2 * pause, MAX_RECONNECT_DELAY)
        finally:
            thread.stop()

    async def run_job(self, verb: JobType, unit: str, timeout: float, *, replace: bool = True) -> str:
        """See ServiceManager."""
        return await self._run_job(f"{verb} {unit}", verb, unit, timeout, "replace" if replace else "fail")

    async def read_file_states(self, unit: str) -> list[str]:
        """See ServiceManager."""
        return await self._query(f"examine {unit}", lambda systemd: unit_details.read_file_states(systemd, unit))

    async def refresh_freezer_states(self, units: Sequence[str]) -> None:
        """See ServiceManager."""

        async def refresh(systemd: SystemdProxy) -> None:
            for unit in units:
                state = await systemd.get(unit_path(unit), UNIT_INTERFACE, "FreezerState")
                self._apply_change(unit, {"freezer_state": state})

        await self._query("look for frozen services", refresh)

    async def list_processes(self, unit: str) -> list[int]:
        """See ServiceManager."""
        (rows,) = await self._query(
            f"examine {unit}", lambda systemd: systemd.call_manager("GetUnitProcesses", "(s)", unit)
        )
        return [pid for _group, pid, _command in rows]

    async def resolve_names(self, names: Sequence[str]) -> dict[str, str]:
        """See ServiceManager."""
        return await self._query("find a service", lambda systemd: systemd.find(names, self._selection))

    async def read_details(self, unit: str) -> UnitDetails:
        """See ServiceManager."""
        return await self._query(f"examine {unit}", lambda systemd: unit_details.read_details(systemd, unit))

    async def system_state(self) -> str:
        """See ServiceManager."""
        return await self._query("read the state of the system", SystemdProxy.system_state)

    async def reset_failed(self, unit: str, timeout: float) -> None:
        """See ServiceManager."""
        with suppress(NotFound):
            await self._call_manager(f"reset-failed {unit}", "ResetFailedUnit", "(s)", unit, timeout=timeout)

    async def is_restarting(self, unit: str) -> bool:
        """Return whether systemd has a restart job for the unit. False if systemd does not answer."""
        return await self._read_or_false(lambda systemd: systemd.is_restarting(unit))

    async def is_shutting_down(self) -> bool:
        """Return whether the machine shuts down or reboots. False if systemd does not answer."""
        return await self._read_or_false(SystemdProxy.is_shutting_down)

    async def clock_is_synchronized(self) -> bool:
        """Return whether NTP sets the machine's clock. False if systemd does not answer."""
        return await self._read_or_false(SystemdProxy.clock_is_synchronized)

    async def _read_or_false(self, read: Callable[[SystemdProxy], Awaitable[bool]]) -> bool:
        try:
            return self._systemd is not None and await read(self._systemd)
        except BusError:
            return False

    async def enable(self, unit: str, timeout: float) -> str:
        """See ServiceManager."""
        return await self._enable_or_disable("enable", unit, timeout)

    async def disable(self, unit: str, timeout: float) -> str:
        """See ServiceManager."""
        return await self._enable_or_disable("disable", unit, timeout)

    async def _enable_or_disable(self, word: str, unit: str, timeout: float) -> str:
        doing = f"{word} {unit}"
        try:
            async with asyncio.timeout(timeout):
                await self._helper_slots.acquire()
        except TimeoutError as err:
            raise TimedOut(f"cannot {doing}: other units took longer than {timeout:g} s") from err
        try:
            return await self._run_helper(doing, word, unit, timeout)
        finally:
            self._helper_slots.release()

    async def _run_helper(self, doing: str, word: str, unit: str, timeout: float) -> str:
        helper = helper_unit(word, unit)
        try:
            await self._run_job(doing, JobType.START, helper, timeout)
        except NotFound as err:
            raise DependencyFailed(f"cannot {doing}: {helper} is missing. Install the agent again") from err
        state = await self._query(doing, lambda systemd: systemd.file_state(unit))
        self._apply_change(unit, {"file_state": state})
        return state

    async def _run_job(self, doing: str, verb: JobType, unit: str, timeout: float, mode: str = "replace") -> str:
        try:
            async with asyncio.timeout(timeout):
                (path,) = await self._call_manager(doing, JOB_METHODS[verb], "(ss)", unit, mode, timeout=timeout)
                result = await self._job_results.wait(path)
        except TimeoutError as err:
            raise TimedOut(f"{doing} did not end within {timeout:g} s. systemd continues it") from err
        await self.wait_until_current()
        return self._infer_job_result(verb, unit) if result == UNKNOWN_RESULT else result

    async def wait_until_current(self) -> None:
        """See ServiceManager."""
        with suppress(TimeoutError):
            async with asyncio.timeout(REFRESH_TIMEOUT):
                await self._up_to_date.wait()

    async def _call_manager(self, doing: str, method: str, signature: str, *arguments: Any, timeout: float) -> Any:
        return await self._query(
            doing, lambda systemd: systemd.call_manager(method, signature, *arguments, timeout=timeout), timeout
        )

    async def _query(
        self, doing: str, read: Callable[[SystemdProxy], Awaitable[T]], timeout: float = RECONNECT_TIMEOUT
    ) -> T:
        """Call systemd once it is on the bus. Raises AgentError. `doing` is a verb and its object, for the error."""
        if self._systemd is None:
            with suppress(TimeoutError):
                async with asyncio.timeout(min(RECONNECT_TIMEOUT, timeout)):
                    await self._connected.wait()
        if self._systemd is None:
            raise Unavailable(f"cannot {doing}: systemd is not reachable over D-Bus")
        try:
            return await read(self._systemd)
        except BusError as err:
            raise to_agent_error(err, doing) from err

    def _infer_job_result(self, verb: JobType, unit: str) -> str:
        """Infer the result of a job from the state of its unit. Its signal was lost."""
        is_down = unit not in self._units or self._units[unit].active_state in ("inactive", "failed")
        return "done" if is_down == (verb is JobType.STOP) else "failed"

    async def _track_units(self, bus: BusConnection) -> bool:
        """Follow all units until the connection ends. Returns whether they were read at least once."""
        systemd = SystemdProxy(bus)
        self._subscribe_signals(bus)
        listed = False
        try:
            if await systemd.is_on_bus():
                self._request_full_read()
            else:
                self._on_event(SystemdDisconnected("systemd is not on the system bus"))
            while not bus.closed:
                if not self._is_read_due:
                    await self._wait_for_change()
                self._wake.clear()
                if self._full_read_due:
                    await self._read_all_units(systemd)
                    listed = True
                elif self._newly_loaded:
                    await self._read_newly_loaded(systemd)
                elif self._triggers_due:
                    await self._read_changed_triggers(systemd)
                if not self._is_read_due:
                    self._up_to_date.set()
            self._on_event(SystemdDisconnected("the system bus closed the connection"))
        except BusError as err:
            self._on_event(SystemdDisconnected(f"systemd does not answer: {err.message}"))
        finally:
            self._set_disconnected()
            await bus.close()
        return listed

    async def _wait_for_change(self) -> None:
        """Wait for a signal. Frozen units are read again after some time: systemd does not always signal a thaw."""
        frozen = {name for name, unit in self._units.items() if unit.freezer_state != "running"}
        try:
            async with asyncio.timeout(FROZEN_INTERVAL if frozen else None):
                await self._wake.wait()
        except TimeoutError:
            self._newly_loaded |= frozen

    @property
    def _is_read_due(self) -> bool:
        return self._full_read_due or bool(self._newly_loaded) or self._triggers_due

    async def _read_changed_triggers(self, systemd: SystemdProxy) -> None:
        self._triggers_due = False
        if (triggers := await read_triggers(systemd, self._units, self._selection)) != self._triggers:
            self._triggers = triggers
            self._on_event(TriggersChanged(triggers))

    async def _read_all_units(self, systemd: SystemdProxy) -> None:
        self._full_read_due, self._triggers_due, self._changes_during_read = False, False, []
        self._newly_loaded.clear()
        try:
            await systemd.subscribe()
            if not self._full_read_due:
                self._reloading = False  # the signal for its end was lost: systemd answers no calls during a reload
            boot, listing = await asyncio.gather(systemd.boot_time(), systemd.list_units(self._selection))
            self._triggers = await read_triggers(systemd, listing.units, self._selection)
        finally:
            meanwhile, self._changes_during_read = self._changes_during_read, None
        self._file_states = listing.file_states
        self._units = self._merge_changes(listing.units, meanwhile)
        self._systemd = systemd
        self._connected.set()
        self._on_event(UnitSnapshot(tuple(self._units.values()), boot, self._triggers))
        await self._job_results.end_missing(systemd.job_exists)

    async def _read_newly_loaded(self, systemd: SystemdProxy) -> None:
        names, self._newly_loaded, self._changes_during_read = self._newly_loaded, set(), []
        try:
            units = await systemd.read_loaded(names, self._file_states)
        finally:
            meanwhile, self._changes_during_read = self._changes_during_read, None
        for name, unit in units.items():
            if (old := self._units.get(name)) is not None:
                units[name] = replace(unit, aliases=old.aliases, unloadable=old.unloadable)
        for name, merged in self._merge_changes(units, meanwhile).items():
            old = self._units.get(name)
            # The type of an inactive unit is not read here. Without it, a finished one-shot would look down.
            unit = replace(merged, type=old.type) if old is not None and not merged.type else merged
            if unit != old:
                self._units[name] = unit
                self._on_event(UnitChanged(unit))

    def _merge_changes(self, read: dict[str, Unit], meanwhile: list[tuple[str, UnitFields]]) -> dict[str, Unit]:
        """The units that were read, with fields that systemd forgets, and with changes signalled during the read."""
        merged: dict[str, Unit | None] = {n: keep_known_fields(self._units.get(n), unit) for n, unit in read.items()}
        for name, fields in meanwhile:
            if name in merged:
                merged[name] = self._updated_unit(merged[name], name, fields)
        return {name: unit for name, unit in merged.items() if unit is not None}

    def _apply_change(self, name: str, fields: UnitFields) -> None:
        """Apply a signalled change, and apply it again to the result of the current read."""
        if self._changes_during_read is not None:
            self._changes_during_read.append((name, fields))
        old = self._units.get(name)
        new = self._updated_unit(old, name, fields)
        if new == old:
            return
        if new is None:
            del self._units[name]
            self._on_event(UnitRemoved(name))
        else:
            self._units[name] = new
            self._on_event(UnitChanged(new))
            if new.freezer_state != "running":
                self._wake.set()
            if old is not None and old.has_ended and not new.has_ended and not new.type:
                self._on_loaded(name)  # It was inactive when systemd loaded it, so its properties were not read.

    def _updated_unit(self, unit: Unit | None, name: str, fields: UnitFields) -> Unit | None:
        """The unit after a change. A unit that systemd unloads still exists if it is installed."""
        return None if fields is UNLOADED_FIELDS and name not in self._file_states else apply_fields(unit, fields)

    def _subscribe_signals(self, bus: BusConnection) -> None:
        """Subscribe to all signals. The functions that decode them run in the GLib thread."""

        def is_followed(name: str) -> bool:
            return name in self._selection or name in self._units

        def decode_change(path: str, arguments: Any) -> tuple[str, UnitFields] | None:
            return parse_properties_changed(path, arguments) if is_followed(unit_name(path)) else None

        def decode_trigger(path: str, _arguments: Any) -> str | None:
            return name if is_trigger(name := unit_name(path)) else None

        def decode_first(_path: str, arguments: Any) -> Any:
            return arguments.unpack()[0]

        def decode_unit(path: str, arguments: Any) -> str | None:
            name: str = decode_first(path, arguments)
            return name if is_followed(name) else None

        def decode_job(_path: str, arguments: Any) -> tuple[str, str, str] | None:
            _id, path, name, result = arguments.unpack()
            return (path, name, result) if is_followed(name) or is_helper_unit(name) else None

        def decode_owner(_path: str, arguments: Any) -> str:
            return str(arguments.unpack()[2])

        def on_manager_signal(
            member: str, decode: Callable[[str, Any], T | None], on_event: Callable[[T], None]
        ) -> None:
            bus.on_signal(SYSTEMD_NAME, MANAGER_INTERFACE, member, None, decode, on_event)

        for interface in (UNIT_INTERFACE, SERVICE_INTERFACE):
            bus.on_signal(
                SYSTEMD_NAME, PROPERTIES_INTERFACE, "PropertiesChanged", interface, decode_change, self._on_changed
            )
        bus.on_signal(
            SYSTEMD_NAME, PROPERTIES_INTERFACE, "PropertiesChanged", UNIT_INTERFACE, decode_trigger, self._on_trigger
        )
        on_manager_signal("UnitNew", decode_unit, self._on_loaded)
        on_manager_signal("UnitRemoved", decode_unit, self._on_unloaded)
        on_manager_signal("JobRemoved", decode_job, self._on_job_ended)
        on_manager_signal("UnitFilesChanged", lambda *_: True, self._request_full_read)
        on_manager_signal("Reloading", decode_first, self._on_reloading)
        bus.on_signal(DBUS_NAME, DBUS_NAME, "NameOwnerChanged", SYSTEMD_NAME, decode_owner, self._on_owner_changed)

    def _request_full_read(self, _signal: object = None) -> None:
        self._full_read_due = True
        self._up_to_date.clear()
        self._wake.set()

    def _on_reloading(self, begins: bool) -> None:  # noqa: FBT001  the signal's only argument
        self._reloading = begins
        self._request_full_read()

    def _set_disconnected(self) -> None:
        self._systemd = None
        self._connected.clear()

    def _on_owner_changed(self, owner: str) -> None:
        self._set_disconnected()
        if owner:
            self._request_full_read()
        else:
            self._on_event(SystemdDisconnected("systemd has left the system bus"))

    def _on_changed(self, change: tuple[str, UnitFields]) -> None:
        if not self._reloading:
            self._apply_change(*change)

    def _on_trigger(self, _name: str) -> None:
        self._triggers_due = True
        self._up_to_date.clear()
        self._wake.set()

    def _on_loaded(self, name: str) -> None:
        if not self._reloading:
            self._newly_loaded.add(name)
            self._up_to_date.clear()
            self._wake.set()

    def _on_unloaded(self, name: str) -> None:
        if not self._reloading:
            self._apply_change(name, UNLOADED_FIELDS)

    def _on_job_ended(self, ended: tuple[str, str, str]) -> None:
        path, name, result = ended
        unit = self._units.get(name)
        # systemd also reports jobs that it did not run, such as try-restart of a failed unit.
        if unit is not None and unit.job_id == int(path.rpartition("/")[2]):
            # Only a stop can succeed and leave the unit failed.
            if result == "done" and unit.active_state == "failed":
                self._apply_change(name, {"stop_requested": True})
            self._on_event(JobEnded(name, result))
        self._job_results.set_result(path, result)
