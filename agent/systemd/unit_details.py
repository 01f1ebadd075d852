"""Details of one unit, from its properties and the states of related units."""

import asyncio
import math
import os
import signal
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

from agent.base.disks import file_presence
from agent.base.disks.disks import Disks
from agent.base.disks.listing import list_entries
from agent.systemd.dbus_interface import CLD_EXITED, UNIT_INTERFACE, format_exit, unit_path
from agent.systemd.proxy import REQUIREMENTS, SystemdProxy
from agent.systemd.units import ACTIVE_STATES, CLEAN_EXIT, Enablement, UnitDetails

Properties = Mapping[str, Any]

MAX_UNITS = 100
"""The most units that are read to find the effects of a start."""
_UNIT_FILE_PATHS = (
    "/etc/systemd/",
    "/run/systemd/",
    "/usr/local/lib/systemd/",
    "/usr/lib/systemd/",
    "/lib/systemd/",
    "/dev/null",
)
"""The directories of unit files (systemd.unit(5)). A masked unit is a link to /dev/null."""
_DROP_IN_DIRECTORIES = ("/usr/lib/systemd/system", "/run/systemd/system", "/etc/systemd/system")
"""A drop-in replaces one with the same name in an earlier directory."""
_ACTIVE = (*ACTIVE_STATES, "activating")
_NOT_UP_YET = ("failed", "activating", "deactivating")
"""States of a requirement that prevent a start. systemd starts an inactive requirement."""
_START_DEPENDENCIES = ("Requires", "BindsTo", "Wants")
_STOP_DEPENDENTS = ("RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf")
_CONFLICTS = ("Conflicts", "ConflictedBy")
_PROPAGATIONS = ("PropagatesStopTo", "PropagatesReloadTo")
_STARTERS = ("TriggeredBy", "WantedBy")
_RELATIONS = {*REQUIREMENTS, *_START_DEPENDENCIES, *_STOP_DEPENDENTS, *_CONFLICTS, *_PROPAGATIONS, *_STARTERS}
_START_COMMANDS = ("ExecCondition", "ExecStartPre", "ExecStart", "ExecStartPost")
_STOP_COMMANDS = ("ExecStop", "ExecStopPost")
_CLEAN_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGTERM, signal.SIGPIPE)
"""They end a daemon without a failure (SuccessExitStatus= in systemd.service(5))."""
_MAX_TIMEOUT = 100 * 365 * 86400 * 10**6
"""Microseconds. A longer timeout counts as none, as USEC_INFINITY does: its end may not be a valid date."""
CONDITION_PROPERTIES = (
    "Asserts",
    "ConditionTimestampMonotonic",
    "Conditions",
    "ExecCondition",
    "InactiveExitTimestampMonotonic",
)
STOP_PROPERTIES = ("ActiveState", "StateChangeTimestamp", "SubState", "TimeoutAbortUSec", "TimeoutStopUSec")
_PROPERTIES = (
    *CONDITION_PROPERTIES,
    *STOP_PROPERTIES,
    *_RELATIONS,
    *_START_COMMANDS,
    *_STOP_COMMANDS,
    "ActiveEnterTimestampMonotonic",
    "ActiveExitTimestampMonotonic",
    "DropInPaths",
    "ExecMainCode",
    "ExecMainStatus",
    "ExecReload",
    "FragmentPath",
    "InactiveEnterTimestampMonotonic",
    "InactiveExitTimestamp",
    "NeedDaemonReload",
    "ReloadResult",
    "RestartPreventExitStatus",
    "Result",
    "Type",
    "StopWhenUnneeded",
)


async def read_details(systemd: SystemdProxy, unit: str) -> UnitDetails:
    """Read the details of a unit. Raises BusError."""
    found, states = await _read_unit(systemd, unit)
    requires = related_units(found, *REQUIREMENTS)
    starts, conflicts = await _start_effects(systemd, unit, found, states)

    def active(*relations: str) -> tuple[str, ...]:
        return tuple(name for name in related_units(found, *relations) if states.get(name) in _ACTIVE)

    return UnitDetails(
        exit_description=_describe_exit(found),
        restart_prevented=_is_restart_prevented(found),
        reload_exit=_reload_exit(found),
        conditions=find_unmet_conditions(found),
        needs_daemon_reload=bool(found.get("NeedDaemonReload", False))
        or _has_new_drop_in(unit, found.get("DropInPaths", ())),
        linked_from=_link_target(found.get("FragmentPath", "")),
        triggered_by=active("TriggeredBy"),
        conflicts=conflicts,
        also_starts=starts,
        also_stops=active(*_STOP_DEPENDENTS),
        stop_propagated_to=active("PropagatesStopTo"),
        also_reloads=active("PropagatesReloadTo"),
        parts=related_units(found, "ConsistsOf"),
        wanted_by=related_units(found, "WantedBy", "RequiredBy"),
        is_wanted=bool(active("WantedBy", "RequiredBy")),
        missing_requirements=tuple(name for name in requires if states.get(name) in _NOT_UP_YET),
        requires=requires,
        bound_by=related_units(found, "BoundBy"),
        type=str(found.get("Type", "")),
        stop_when_unneeded=bool(found.get("StopWhenUnneeded", False)),
        start_attempted=bool(found.get("ConditionTimestampMonotonic", 0)),
        started_at=int(found.get("InactiveExitTimestamp", 0)),
        active_enter_time=int(found.get("ActiveEnterTimestampMonotonic", 0)),
        active_exit_time=int(found.get("ActiveExitTimestampMonotonic", 0)),
        inactive_enter_time=int(found.get("InactiveEnterTimestampMonotonic", 0)),
        stop_deadline=find_stop_deadline(found),
    )


async def find_upholders(systemd: SystemdProxy, unit: str) -> tuple[str, ...]:
    """Find the units that uphold a unit, and that are active or about to be. Raises BusError."""
    found = await systemd.properties(unit, ("LoadState", "UpheldBy"))
    if found.get("LoadState") != "loaded":  # Nothing can start it, as when it is masked.
        return ()
    upholders = []
    for row in await systemd.list_loaded(related_units(found, "UpheldBy")):
        name, _description, _load_state, active_state, _sub_state, _following, _path, _job_id, job_type, *_ = row
        if job_type != "stop" and (active_state in _ACTIVE or job_type):
            upholders.append(name)
    return tuple(sorted(upholders))


async def read_order(systemd: SystemdProxy, unit: str) -> set[tuple[str, str]]:
    """Return the After= and Before= of a unit, as pairs of an earlier and a later unit. Raises BusError."""
    path = unit_path(unit)
    after, before = await asyncio.gather(*(systemd.get(path, UNIT_INTERFACE, name) for name in ("After", "Before")))
    return {(other, unit) for other in after} | {(unit, other) for other in before}


async def read_enablement(disks: Disks, systemd: SystemdProxy, unit: str) -> Enablement:
    """Read the state of a unit file, and its links. Raises BusError."""
    state = await systemd.file_state(unit)
    if state and not state.startswith("masked"):
        return Enablement(state, await systemd.file_links(unit), await systemd.file_links(unit, is_runtime=True))
    # systemd reports no links of a unit whose file it cannot read.
    action = f"read the links to {unit}"
    links = await disks.system.attempt(action, lambda: find_links(Path("/etc/systemd/system"), unit))
    runtime_links = await disks.system.attempt(action, lambda: find_links(Path("/run/systemd/system"), unit))
    return Enablement(state, links, runtime_links)


def find_links(directory: Path, unit: str) -> frozenset[str]:
    """Return the links by which other units depend on a unit, as in `multi-user.target.wants`. /dev/null masks one.

    Skips the directories that the site has closed to the agent. Blocks, and raises OSError.
    """
    links = set()
    with suppress(PermissionError):
        for folder in list_entries(directory, "[!.]*.*.*"):
            with suppress(PermissionError):
                if file_presence.is_symlink(link := folder / unit) and os.readlink(link) != "/dev/null":
                    links.add(str(link))
    return frozenset(links)


async def _read_unit(systemd: SystemdProxy, unit: str) -> tuple[Properties, dict[str, str]]:
    """The properties of a unit, and the active states of all related units."""
    found = await systemd.properties(unit, _PROPERTIES)
    return found, await systemd.active_states(related_units(found, *_RELATIONS))


async def _start_effects(
    systemd: SystemdProxy, unit: str, found: Properties, states: Mapping[str, str]
) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """The units that a start of this unit also starts, and the active units that it stops because of a conflict."""
    started: dict[str, None] = {}
    stopped: dict[str, None] = {}
    pending = [(unit, found, states)]
    while pending and len(started) < MAX_UNITS:
        name, found, states = pending.pop()
        conflicts = related_units(found, *_CONFLICTS)
        stopped |= dict.fromkeys(other for other in conflicts if states.get(other) in _ACTIVE and other != name)
        for other in related_units(found, *_START_DEPENDENCIES):
            if other != unit and other not in started and states.get(other) not in _ACTIVE:
                started[other] = None
                pending.append((other, *await _read_unit(systemd, other)))
    return tuple(started), tuple(stopped)


def related_units(properties: Properties, *relations: str) -> tuple[str, ...]:
    """Return the units that these properties list, each once."""
    return tuple(dict.fromkeys(name for relation in relations for name in properties.get(relation, ())))


def _is_restart_prevented(found: Properties) -> bool:
    """Return whether RestartPreventExitStatus= contains the exit status or the signal of the main process."""
    code, status = found.get("ExecMainCode", 0), found.get("ExecMainStatus", 0)
    statuses, signals = found.get("RestartPreventExitStatus", ((), ()))
    return bool(code) and status in (statuses if code == CLD_EXITED else signals)


def _describe_exit(found: Properties) -> str:
    """How the last run ended: the command that has failed, or else the main process."""
    code = found.get("ExecMainCode", 0)
    status = found.get("ExecMainStatus", 0)
    main = format_exit(code, status)
    result = found.get("Result", "success")
    if result in ("exit-code", "signal", "core-dump"):
        # ExecStart= is the main process, unless it forks.
        settings = [name for name in _START_COMMANDS if name != "ExecStart" or found.get("Type") == "forking"]
        if start := _failed_command(found, settings):
            return start
    if result == "success" or not (stop := _failed_command(found, _STOP_COMMANDS)):
        return main
    is_main_clean = main in ("", CLEAN_EXIT) or (code != CLD_EXITED and status in _CLEAN_SIGNALS)
    return stop if is_main_clean else f"{main}, and {stop}"


def _failed_command(found: Properties, settings: Iterable[str]) -> str:
    """How the first failed command of these settings ended.

    The third field of a command says that its failure is ignored. The last two are its exit code and status.
    """
    for setting in settings:
        ends = [format_exit(command[-2], command[-1]) for command in found.get(setting, ()) if not command[2]]
        if end := next((end for end in ends if end not in ("", CLEAN_EXIT)), None):
            return f"{end} of {setting}="
    return ""


def _reload_exit(found: Properties) -> str:
    """How the first failed reload command ended. The last two fields of a command are its exit code and status."""
    if found.get("ReloadResult", "success") == "success":
        return ""
    ends = [format_exit(command[-2], command[-1]) for command in found.get("ExecReload", ())]
    return next((end for end in ends if end not in ("", CLEAN_EXIT)), str(found["ReloadResult"]))


def find_stop_deadline(found: Properties) -> float:
    """Return `Unit.stop_deadline` from STOP_PROPERTIES. Each step of a stop has the whole timeout."""
    if found.get("ActiveState") != "deactivating" or not found.get("StateChangeTimestamp"):
        return 0.0
    timeout = found["TimeoutAbortUSec" if found["SubState"].endswith("-watchdog") else "TimeoutStopUSec"]
    if timeout > _MAX_TIMEOUT:
        return math.inf
    return float(found["StateChangeTimestamp"] + timeout) / 1e6


def find_unmet_conditions(found: Properties) -> tuple[str, ...]:
    """Return what may have prevented the last start, from CONDITION_PROPERTIES."""
    commands = found.get("ExecCondition", ())
    # A unit leaves its inactive state only if all conditions and assertions of [Unit] hold.
    if commands and found["InactiveExitTimestampMonotonic"] >= found["ConditionTimestampMonotonic"] > 0:
        failed = [command for command in commands if command[-1] and not command[2]]
        # Only the program is named, because its arguments may have a secret.
        return tuple(dict.fromkeys(f"ExecCondition={command[0]}" for command in failed or commands))
    return failed_conditions([*found.get("Conditions", ()), *found.get("Asserts", ())])


def failed_conditions(conditions: Iterable[tuple[str, bool, bool, str, int]]) -> tuple[str, ...]:
    """The conditions that did not hold, or those that systemd did not test if it names none.

    A condition is (name, is a trigger, is negated, parameter, result). Results: 1 held, 0 not tested, -1 did not hold.
    """
    results = {
        f"{name}={'|' if trigger else ''}{'!' if negated else ''}{parameter}": result
        for name, trigger, negated, parameter, result in conditions
    }
    failed = tuple(text for text, result in results.items() if result < 0)
    return failed or tuple(text for text, result in results.items() if result == 0)


def _has_new_drop_in(unit: str, loaded: Iterable[str]) -> bool:
    """Return whether systemd has not read a drop-in. NeedDaemonReload does not notice a new drop-in directory."""
    known, newest = {os.path.realpath(path) for path in loaded}, dict[str, str]()
    for directory in _DROP_IN_DIRECTORIES:
        drop_ins = f"{directory}/{unit}.d"
        with suppress(OSError):
            newest |= {
                name: os.path.realpath(f"{drop_ins}/{name}") for name in os.listdir(drop_ins) if name.endswith(".conf")
            }
    return any(path not in known and path != "/dev/null" for path in newest.values())


def _link_target(path: str) -> str:
    """The target of a linked unit file. Empty if the target is in a directory of systemd."""
    try:
        target = os.path.join(os.path.dirname(path), os.readlink(path))
    except OSError:
        return ""
    return "" if os.path.normpath(target).startswith(_UNIT_FILE_PATHS) else os.path.normpath(target)
