"""Calls to systemd over D-Bus."""

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import chain
from typing import Any

import structlog

from agent.base.text.service_names import find_known_aliases
from agent.systemd import dbus_interface
from agent.systemd.bus import CLOSED, NO_REPLY, BusConnection, BusError, pack_values, unpack_values
from agent.systemd.dbus_interface import (
    DBUS_NAME,
    DBUS_PATH,
    MANAGER_INTERFACE,
    PROPERTIES_INTERFACE,
    SERVICE_INTERFACE,
    SYSTEMD_NAME,
    SYSTEMD_PATH,
    UNIT_INTERFACE,
)
from agent.systemd.units import ACTIVE_STATES, ENABLED_STATES, Unit

log = structlog.get_logger()

CALL_TIMEOUT = 10.0
"""Seconds. A daemon-reload can keep systemd busy for some of them."""
REQUIREMENTS = ("Requires", "Requisite", "BindsTo")
"""The properties with the units that a unit requires."""
_TIMEDATE = "org.freedesktop.timedate1"
_LOAD_FAULTS = ["not-found", "masked", "bad-setting", "error"]
_STARTED_AT_BOOT = {*ENABLED_STATES, "generated"}
"""File states of units that may have to run. That depends on their fields, also if systemd has unloaded them."""


@dataclass(frozen=True, slots=True)
class UnitListing:
    """The units of a selection, and the states of their unit files."""

    units: dict[str, Unit]
    file_states: dict[str, str]


class SystemdProxy:
    """systemd's Manager interface. Every method raises BusError."""

    def __init__(self, bus: BusConnection) -> None:
        self._bus = bus

    async def is_on_bus(self, *, timeout: float = CALL_TIMEOUT) -> bool:
        """Return whether systemd is on the bus. Raises BusError if the bus does not answer."""
        arguments = pack_values("(s)", SYSTEMD_NAME)
        try:
            await self._bus.call(DBUS_NAME, DBUS_PATH, DBUS_NAME, "GetNameOwner", arguments, timeout=timeout)
        except BusError as err:
            if err.name == dbus_interface.NAME_HAS_NO_OWNER:
                return False
            raise
        return True

    async def subscribe(self) -> None:
        """Ask systemd to send signals to this connection."""
        try:
            await self.call_manager("Subscribe")
        except BusError as err:
            if not err.name.endswith(".AlreadySubscribed"):
                raise

    async def job_exists(self, job: str) -> bool:
        """Return whether the job with this object path has not ended."""
        try:
            await self.call_manager("GetJob", "(u)", int(job.rpartition("/")[2]))
        except BusError as err:
            if err.name.endswith(".NoSuchJob"):
                return False
            raise
        return True

    async def is_restarting(self, unit: str) -> bool:
        """Return whether systemd has a restart job for the unit."""
        return unit in await self.find_jobs("restart")

    async def find_jobs(self, job_type: str) -> set[str]:
        """The units that have a job of this type."""
        (jobs,) = await self.call_manager("ListJobs")
        return {job[1] for job in jobs if job[2] == job_type}

    async def list_units(self, selection: dbus_interface.UnitFilter, known: Iterable[str] = ()) -> UnitListing:
        """All units of the selection that are loaded or installed, and the enabled instances among the `known`."""
        files, rows = await asyncio.gather(
            self._call_for_list("ListUnitFilesByPatterns", "(asas)", [], selection.systemd_patterns),
            self._call_for_list("ListUnitsByPatterns", "(asas)", [], selection.systemd_patterns),
        )
        states = {path.rpartition("/")[2]: state for path, state in files}
        installed = {
            name: state for name, state in states.items() if name in selection and not dbus_interface.is_template(name)
        }
        loaded = {row[0]: row for row in rows if row[0] in selection}
        for name in known:
            is_unloaded_instance = "@" in name and name in selection and name not in loaded
            # Not `enabled-runtime`: a generator links postfix@- to postfix even if that is disabled.
            if is_unloaded_instance and await self.file_state(name) == "enabled":
                installed[name] = "enabled"
        others = [name for name in installed if name not in loaded]
        # systemd loads these units for a moment. It answers with the primary name of an alias.
        answers = await self._call_for_list("ListUnitsByNames", "(as)", others) if others else []
        aliases: dict[str, set[str]] = {}
        for alias, primary in find_known_aliases(selection.patterns).items():
            if alias not in installed:
                aliases[primary] = {alias}
        unloaded: dict[str, Any] = {}
        for name, row in zip(others, answers, strict=True):
            if row[0] != name:
                aliases.setdefault(row[0], set()).add(name)
            if row[0] not in loaded:
                unloaded[row[0]] = row
        units = await asyncio.gather(
            *(self._read_unit(row, installed, with_fields=True) for row in loaded.values()),
            *(
                self._read_unit(
                    row, installed, with_fields=row[3] != "inactive" or installed.get(name) in _STARTED_AT_BOOT
                )
                for name, row in unloaded.items()
            ),
        )
        # A unit that the selection matches only by an alias is not in `loaded`. If it is in use, its type was read.
        in_use = [unit.name for unit in units if unit.type]
        unloadable = await self._find_unloadable_requirements(in_use)
        by_name = {
            unit.name: replace(
                unit, aliases=frozenset(aliases.get(unit.name, ())), unloadable=unloadable.get(unit.name)
            )
            for unit in units
        }
        return UnitListing(by_name, installed)

    async def _find_unloadable_requirements(self, names: Sequence[str]) -> dict[str, Unit]:
        """Map each of the units that requires one that systemd cannot load to that one."""
        requirements = await asyncio.gather(*(self.related(name, *REQUIREMENTS) for name in names))
        unloadable = {}
        for name, unit in (await self.read_states(chain.from_iterable(requirements))).items():
            if unit.load_state in _LOAD_FAULTS:
                unloadable[name] = Unit(name, load_state=unit.load_state, file_state=await self.file_state(name))
        return {
            name: unloadable[other]
            for name, required in zip(names, requirements, strict=True)
            for other in sorted(required & unloadable.keys())
        }

    async def related(self, unit: str, *relations: str) -> frozenset[str]:
        """The units in properties such as `Wants`. This loads the unit."""
        lists = await asyncio.gather(*(self.get_list(unit, relation) for relation in relations))
        return frozenset(chain.from_iterable(lists))

    async def get_list(self, unit: str, name: str) -> list[Any]:
        """Read a property that is a list. Empty if the unit is gone. This loads the unit."""
        try:
            return list(await self.get(dbus_interface.unit_path(unit), UNIT_INTERFACE, name))
        except BusError as err:
            if err.name in (CLOSED, NO_REPLY):
                raise
            return []

    async def read_states(self, names: Iterable[str]) -> dict[str, Unit]:
        """Read only the states and jobs of those units that are loaded, with one call."""
        rows = await self.list_loaded(names)
        return {
            name: Unit(name, description, load_state, active_state, sub_state, job_id=job_id)
            for name, description, load_state, active_state, sub_state, _following, _path, job_id, *_ in rows
        }

    async def read_loaded(self, names: Iterable[str], files: Mapping[str, str]) -> dict[str, Unit]:
        """Read those of the units that are loaded. This loads no unit: it would cause another UnitNew signal."""
        rows = await self.list_loaded(names)
        units = await asyncio.gather(*(self._read_unit(row, files, with_fields=row[3] != "inactive") for row in rows))
        return {unit.name: unit for unit in units}

    async def find(self, names: Iterable[str], selection: dbus_interface.UnitFilter) -> dict[str, str]:
        """The primary names of those units of the selection that systemd can load."""
        possible = [name for name in names if dbus_interface.is_valid_service_name(name)]
        rows = await self._call_for_list("ListUnitsByNames", "(as)", possible) if possible else []
        found = {name: row[0] for name, row in zip(possible, rows, strict=True) if row[2] != "not-found"}
        return {name: unit for name, unit in found.items() if name in selection or unit in selection}

    async def properties(self, unit: str, names: Sequence[str]) -> dict[str, Any]:
        """Read properties of a unit. This loads the unit."""
        # A service has about 300 properties. To unpack all of them takes 20 ms.
        found: dict[str, Any] = await self._bus.call(
            SYSTEMD_NAME,
            dbus_interface.unit_path(unit),
            PROPERTIES_INTERFACE,
            "GetAll",
            pack_values("(s)", ""),
            timeout=CALL_TIMEOUT,
            decode=lambda reply: unpack_values(reply.get_child_value(0), names),
        )
        return found

    async def active_states(self, units: Iterable[str]) -> dict[str, str]:
        """The active states of those units that are loaded."""
        return {row[0]: row[3] for row in await self.list_loaded(units)}

    async def find_busy(self, units: Iterable[str]) -> list[str]:
        """Those of the units that have a job."""
        return [row[0] for row in await self.list_loaded(units) if row[7]]

    async def system_state(self) -> str:
        """The state of the system, such as `running` or `degraded`."""
        return str(await self.get(SYSTEMD_PATH, MANAGER_INTERFACE, "SystemState"))

    async def is_shutting_down(self) -> bool:
        """Return whether the machine shuts down or reboots."""
        return await self.system_state() == "stopping"

    async def version(self, *, timeout: float = CALL_TIMEOUT) -> str:
        """The version of systemd, as its distribution writes it."""
        return str(await self.get(SYSTEMD_PATH, MANAGER_INTERFACE, "Version", timeout=timeout))

    async def boot_time(self) -> int:
        """The time at which systemd started, in microseconds since 1970."""
        return int(await self.get(SYSTEMD_PATH, MANAGER_INTERFACE, "UserspaceTimestamp"))

    async def file_state(self, name: str) -> str:
        """The state of a unit file on disk. Empty without a file."""
        # The property UnitFileState is cached until a daemon-reload.
        try:
            (state,) = await self.call_manager("GetUnitFileState", "(s)", name)
        except BusError as err:
            if err.name in (CLOSED, NO_REPLY):
                raise
            return ""
        return str(state)

    async def file_links(self, name: str, *, is_runtime: bool = False) -> frozenset[str]:
        """The links that `systemctl disable` would remove. Empty if systemd cannot follow the unit's [Install]."""
        try:
            return frozenset(await self._call_for_list("GetUnitFileLinks", "(sb)", name, is_runtime))
        except BusError as err:
            if err.name in (CLOSED, NO_REPLY):
                raise
            return frozenset()

    async def clock_is_synchronized(self) -> bool:
        """Return whether NTP sets the machine's clock, as `timedatectl` shows it."""
        arguments = pack_values("(ss)", _TIMEDATE, "NTPSynchronized")
        path = "/org/freedesktop/timedate1"
        (answer,) = await self._bus.call(
            _TIMEDATE, path, PROPERTIES_INTERFACE, "Get", arguments, timeout=CALL_TIMEOUT, start=True
        )
        return bool(answer)

    def call_manager(
        self, method: str, signature: str = "()", *arguments: Any, timeout: float = CALL_TIMEOUT
    ) -> asyncio.Future[Any]:
        """Call a method of systemd's Manager."""
        return self._bus.call(
            SYSTEMD_NAME, SYSTEMD_PATH, MANAGER_INTERFACE, method, pack_values(signature, *arguments), timeout=timeout
        )

    async def _call_for_list(self, method: str, signature: str, *arguments: Any) -> list[Any]:
        (answer,) = await self.call_manager(method, signature, *arguments)
        return list(answer)

    async def list_loaded(self, names: Iterable[str]) -> list[Any]:
        """The rows of ListUnits for those of the units that are loaded."""
        wanted = set(names)
        if not wanted:
            return []
        patterns = dbus_interface.UnitFilter(sorted(wanted)).systemd_patterns
        return [
            row for row in await self._call_for_list("ListUnitsByPatterns", "(asas)", [], patterns) if row[0] in wanted
        ]

    async def get(self, path: str, interface: str, name: str, *, timeout: float = CALL_TIMEOUT) -> Any:
        """Read one property of an object."""
        arguments = pack_values("(ss)", interface, name)
        (value,) = await self._bus.call(SYSTEMD_NAME, path, PROPERTIES_INTERFACE, "Get", arguments, timeout=timeout)
        return value

    async def _read_unit(self, row: Any, files: Mapping[str, str], *, with_fields: bool) -> Unit:
        """Make a Unit from a row of ListUnits. `with_fields` reads the other fields too, which loads the unit."""
        name, description, load_state, active_state, sub_state, _following, path, job_id, *_ = row
        file_state = files[name] if name in files else await self.file_state(name)
        fields = {}
        if with_fields:
            try:
                fields = await self._read_unit_fields(path, active_state)
                fields |= await self._read_process_fields(path, sub_state)
                if file_state == "generated":
                    fields |= await self._read_generated_fields(path)
            except BusError as err:
                if err.name in (CLOSED, NO_REPLY):
                    raise
                log.debug("Unit not readable", unit=name, reason=err.message)
        return Unit(name, description, load_state, active_state, sub_state, file_state, job_id=job_id, **fields)

    async def _read_process_fields(self, path: str, sub_state: str) -> dict[str, Any]:
        if sub_state != "exited":
            return {"had_process": sub_state == "running"}
        code, *times = await asyncio.gather(
            self.get(path, SERVICE_INTERFACE, "ExecMainCode"),
            self.get(path, UNIT_INTERFACE, "ActiveEnterTimestampMonotonic"),
            self.get(path, UNIT_INTERFACE, "StateChangeTimestampMonotonic"),
            self.get(path, SERVICE_INTERFACE, "ExecReload"),
        )
        had_process = dbus_interface.has_run_before_exit(*times)
        return {"had_process": had_process, "was_killed": code > dbus_interface.CLD_EXITED}

    async def _read_own_end(self, path: str) -> dict[str, Any]:
        """Return how the main process ended, if it did while its unit was active, and so not in a stop."""
        code, status, main_exit, active_exit = await asyncio.gather(
            self.get(path, SERVICE_INTERFACE, "ExecMainCode"),
            self.get(path, SERVICE_INTERFACE, "ExecMainStatus"),
            self.get(path, SERVICE_INTERFACE, "ExecMainExitTimestampMonotonic"),
            self.get(path, UNIT_INTERFACE, "ActiveExitTimestampMonotonic"),
        )
        if main_exit > active_exit:
            return {}
        if code > dbus_interface.CLD_EXITED:
            return {"main_exit": dbus_interface.format_exit(code, status)}
        return {"has_completed": code == dbus_interface.CLD_EXITED and status == 0}

    async def _only_waits(self, path: str) -> bool:
        """Return whether a one-shot has "wait" in its name, delays one of WAIT_TARGETS, and controls nothing.

        The order alone is not enough: ifupdown's networking.service has it too, and its stop takes the network down.
        Only the name tells a wait from a one-shot that leaves a daemon behind, such as dhclient, which a stop kills.
        """
        if "wait" not in dbus_interface.unit_name(path).lower():
            return False
        if dbus_interface.WAIT_TARGETS.isdisjoint(await self.get(path, UNIT_INTERFACE, "Before")):
            return False
        controlled = await asyncio.gather(
            self.get(path, UNIT_INTERFACE, "ConsistsOf"),
            *(self.get(path, SERVICE_INTERFACE, name) for name in ("ExecStop", "ExecStopPost", "ExecReload")),
        )
        return not any(controlled)

    async def _read_generated_fields(self, path: str) -> dict[str, Any]:
        source, wanted_by, required_by = await asyncio.gather(
            *(self.get(path, UNIT_INTERFACE, name) for name in ("SourcePath", "WantedBy", "RequiredBy"))
        )
        is_wanted = any(unit.endswith(".target") for unit in (*wanted_by, *required_by))
        return {"is_init_script": "/init.d/" in source, "is_wanted": is_wanted}

    async def _read_unit_fields(self, path: str, active_state: str) -> dict[str, Any]:
        unit, service = partial(self.get, path, UNIT_INTERFACE), partial(self.get, path, SERVICE_INTERFACE)
        main_pid, restarts, result, kind, since, refuses_start, refuses_stop = await asyncio.gather(
            service("MainPID"),
            service("NRestarts"),
            service("Result"),
            service("Type"),
            unit(dbus_interface.since_property(active_state)),
            unit("RefuseManualStart"),
            unit("RefuseManualStop"),
        )
        fields = {"main_pid": main_pid, "restarts": restarts, "result": result, "type": kind}
        fields["since"] = dbus_interface.valid_timestamp(since)
        fields |= {"refuses_start": refuses_start, "refuses_stop": refuses_stop}
        if kind == "oneshot":
            remains, became_active = await asyncio.gather(service("RemainAfterExit"), unit("ActiveEnterTimestamp"))
            fields |= {"remains_after_exit": remains, "was_active": bool(became_active)}
            fields["only_waits"] = remains and await self._only_waits(path)
        if active_state in ACTIVE_STATES:
            freezer_state, reload_result = await asyncio.gather(unit("FreezerState"), service("ReloadResult"))
            fields |= {"freezer_state": freezer_state, "reload_result": reload_result}
        if active_state == "inactive":
            tested, met = await asyncio.gather(unit("ConditionTimestamp"), unit("ConditionResult"))
            fields["condition_met"] = not tested or bool(met)
            fields |= await self._read_own_end(path) if tested else {}
        if active_state == "failed":
            run = await asyncio.gather(
                unit("ActiveEnterTimestampMonotonic"),
                unit("ActiveExitTimestampMonotonic"),
                service("ExecMainStartTimestampMonotonic"),
                service("ExecMainExitTimestampMonotonic"),
                service("RuntimeMaxUSec"),
            )
            fields["stop_requested"] = dbus_interface.was_stopped_on_request(result, dbus_interface.RunTimestamps(*run))
        return fields
