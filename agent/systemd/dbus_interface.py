"""systemd's D-Bus interface (org.freedesktop.systemd1(5)): names, paths, signals and errors."""

import fnmatch
import re
import signal
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from agent.base.errors import AgentError, Conflict, DependencyFailed, Forbidden, NotFound, TimedOut, Unavailable
from agent.base.host.names import ETCD_COPY_UNIT
from agent.base.text.advice import Message, ctl
from agent.systemd.bus import CLOSED, NO_REPLY, BusError, unpack_values
from agent.systemd.units import ACTIVE_STATES, POLKIT_DOWN, JobType, Unit, UnitMasked

SYSTEMD_NAME = "org.freedesktop.systemd1"
SYSTEMD_PATH = "/org/freedesktop/systemd1"
MANAGER_INTERFACE = f"{SYSTEMD_NAME}.Manager"
UNIT_INTERFACE = f"{SYSTEMD_NAME}.Unit"
SERVICE_INTERFACE = f"{SYSTEMD_NAME}.Service"
PROPERTIES_INTERFACE = "org.freedesktop.DBus.Properties"

DBUS_NAME = "org.freedesktop.DBus"
DBUS_PATH = "/org/freedesktop/DBus"
NAME_HAS_NO_OWNER = "org.freedesktop.DBus.Error.NameHasNoOwner"

HELPER_TEMPLATES = {"enable": "clusterware-head-agent-enable@", "disable": "clusterware-head-agent-disable@"}
"""Templates of one-shot units that run as root, and enable or disable the unit that is their instance name."""

CLD_EXITED = 1
"""CLD_EXITED of waitid(2): the status is an exit status. With a greater code it is a signal."""

_UNIT_PATH_PREFIX = f"{SYSTEMD_PATH}/unit/"
_ESCAPED = re.compile(r"_([0-9a-f]{2})")
_UNSAFE = re.compile(r"[^A-Za-z0-9]|^[0-9]")
_SERVICE_NAME = re.compile(r"[A-Za-z0-9:_.\\-]+(@[A-Za-z0-9:_.@\\-]*)?\.service")
_MAX_NAME_LENGTH = 255
_END_OF_DATES = 253_402_300_800 * 10**6
"""The year 10000, in microseconds since 1970. Python has no later dates."""

_SINCE_PROPERTIES = {
    **dict.fromkeys(ACTIVE_STATES, "ActiveEnterTimestamp"),
    "activating": "InactiveExitTimestamp",
    "deactivating": "ActiveExitTimestamp",
}
"""Active state -> property with the time of its begin. Other states have InactiveEnterTimestamp."""

_PROPERTY_FIELDS = {
    "ActiveState": "active_state",
    "SubState": "sub_state",
    "MainPID": "main_pid",
    "NRestarts": "restarts",
    "Result": "result",
    "ConditionResult": "condition_met",
    "FreezerState": "freezer_state",
    "ReloadResult": "reload_result",
}
"""Property -> field of Unit."""
_SIGNALLED_PROPERTIES = {
    SERVICE_INTERFACE: ("MainPID", "NRestarts", "Result", "ReloadResult", "ExecMainCode", "ExecMainStatus"),
    UNIT_INTERFACE: (
        "ActiveState",
        "SubState",
        "Job",
        "InvocationID",
        "FreezerState",
        "ConditionResult",
        "ConditionTimestamp",
        "InactiveEnterTimestamp",
        *sorted(set(_SINCE_PROPERTIES.values())),
    ),
}
"""Interface -> the properties that are read from its PropertiesChanged signals."""

WAIT_TARGETS = frozenset({"network-online.target", "time-sync.target"})
"""The targets that a service delays until the network or the clock is ready (systemd.special(7))."""

_STATE_PROPERTIES = ("ActiveState", "SubState", "Job")

_FIELDS_OF_LOADED = (
    "condition_met",
    "refuses_start",
    "refuses_stop",
    "remains_after_exit",
    "only_waits",
    "is_init_script",
    "is_wanted",
)

UnitFields = Mapping[str, Any]
"""New values of the fields of a Unit."""

UNLOADED_FIELDS: UnitFields = {
    "active_state": "inactive",
    "sub_state": "dead",
    "main_pid": 0,
    "restarts": 0,
    "result": "success",
    "job_id": 0,
}
"""The fields of a unit that systemd has unloaded."""


def unit_name(path: str) -> str:
    """The name of the unit with this object path."""
    return _ESCAPED.sub(lambda code: chr(int(code[1], 16)), path.removeprefix(_UNIT_PATH_PREFIX))


def unit_path(name: str) -> str:
    """The object path of a unit."""
    return _UNIT_PATH_PREFIX + _UNSAFE.sub(lambda char: f"_{ord(char[0]):02x}", name)


def is_valid_service_name(name: str) -> bool:
    """Return whether a service can have this name. systemd refuses a list of names if one of them is not valid."""
    return len(name) <= _MAX_NAME_LENGTH and _SERVICE_NAME.fullmatch(name) is not None and not is_template(name)


def helper_unit(word: str, unit: str) -> str:
    """The unit that enables or disables another unit."""
    return f"{HELPER_TEMPLATES[word]}{unit.removesuffix('.service')}.service"


def is_helper_unit(name: str) -> bool:
    """Return whether a unit only does a short job for the agent. The API does not show these units."""
    return name == ETCD_COPY_UNIT or name.startswith(tuple(HELPER_TEMPLATES.values()))


def is_template(name: str) -> bool:
    """Return whether a unit file is a template."""
    return name.endswith("@.service")


class UnitFilter:
    """The units whose names match a pattern, except the helper units of the agent."""

    def __init__(self, patterns: Sequence[str]) -> None:
        self.patterns = tuple(patterns)
        self._matches = re.compile("|".join(map(fnmatch.translate, self.patterns)) or "(?!)").match

    def __contains__(self, name: object) -> bool:
        return isinstance(name, str) and self._matches(name) is not None and not is_helper_unit(name)

    @property
    def systemd_patterns(self) -> list[str]:
        """The patterns for fnmatch(3) in systemd. It treats a backslash as an escape, so `?` replaces it."""
        return [pattern.replace("\\", "?") for pattern in self.patterns]


def parse_properties_changed(path: str, arguments: Any) -> tuple[str, UnitFields] | None:
    """The unit of a PropertiesChanged signal, and its new values. None if no field of Unit has changed."""
    interface, changed = arguments.get_child_value(0).get_string(), arguments.get_child_value(1)
    values = unpack_values(changed, _SIGNALLED_PROPERTIES[interface])
    fields = {field: values[name] for name, field in _PROPERTY_FIELDS.items() if name in values}
    if not values.get("ConditionTimestamp") and not fields.get("condition_met"):
        fields.pop("condition_met", None)  # systemd has not tested the conditions yet
    if "ExecMainCode" in values:
        fields["was_killed"] = values["ExecMainCode"] > CLD_EXITED
        fields["main_exit"] = format_exit(values["ExecMainCode"], values.get("ExecMainStatus", 0))
    if fields.get("sub_state") == "running":
        fields["had_process"] = True
        fields["has_completed"] = False
    if fields.get("sub_state") == "exited":
        fields["was_active"] = True
    if "InvocationID" in values:
        fields["invocation_id"] = bytes(values["InvocationID"]).hex()
    if "Job" in values:
        fields["job_id"] = values["Job"][0]
    if "active_state" in fields:
        since = since_property(fields["active_state"])
        if since in values:
            fields["since"] = valid_timestamp(values[since])
        if fields["active_state"] in (*ACTIVE_STATES, "activating"):
            fields["stop_requested"] = False
    return (unit_name(path), fields) if fields else None


def parse_service_state(path: str, arguments: Any) -> tuple[str, UnitFields] | None:
    """The service of a PropertiesChanged signal, with only its state and its job. None for another type of unit."""
    if not path.endswith("_2eservice"):
        return None
    values = unpack_values(arguments.get_child_value(1), _STATE_PROPERTIES)
    if len(values) < len(_STATE_PROPERTIES):
        return None
    state = {"active_state": values["ActiveState"], "sub_state": values["SubState"], "job_id": values["Job"][0]}
    return unit_name(path), state


def parse_job_new(_path: str, arguments: Any) -> tuple[int, str]:
    """The id and the unit of a JobNew signal."""
    return arguments.get_child_value(0).get_uint32(), arguments.get_child_value(2).get_string()


def format_exit(code: int, status: int) -> str:
    """How a process ended, from the code and the status of waitid(2). Empty if it has not ended."""
    if not code:
        return ""
    if code == CLD_EXITED:
        return f"exit status {status}"
    try:
        return f"signal {signal.Signals(status).name.removeprefix('SIG')}"
    except ValueError:
        return f"signal {status}"


def apply_fields(unit: Unit | None, fields: UnitFields) -> Unit | None:
    """The unit with new values. None if it is neither loaded nor installed any more."""
    if unit is None:
        return None
    unit = replace(unit, **fields)
    return None if unit.load_state == "not-found" and unit.active_state == "inactive" else unit


def keep_known_fields(old: Unit | None, read: Unit) -> Unit | None:
    """The unit as it was read, with the old fields that systemd has forgotten: the end time, and who stopped it."""
    if old is not None and not read.type:  # not loaded, so its properties were not read
        read = replace(read, **{name: getattr(old, name) for name in _FIELDS_OF_LOADED})
    if old is not None and old.type:  # The signals are more exact than the timestamps.
        read = replace(read, had_process=old.had_process or read.sub_state == "running")
    if old is not None and old.was_active:
        read = replace(read, was_active=True)
    if old is not None and old.active_state == read.active_state and read.since in (old.since, 0):
        read = replace(read, since=old.since, stop_requested=old.stop_requested, main_exit=old.main_exit)
    return apply_fields(read, {})


class RunTimestamps(NamedTuple):
    """Times of a service's last run, in microseconds of the monotonic clock. `runtime_max` is RuntimeMaxSec=."""

    active_enter: int
    active_exit: int
    main_start: int
    main_exit: int
    runtime_max: int


def since_property(active_state: str) -> str:
    """The property with the time at which a unit entered this state."""
    return _SINCE_PROPERTIES.get(active_state, "InactiveEnterTimestamp")


def valid_timestamp(microseconds: int) -> int:
    """A time of systemd's wall clock. 0, which is "not known", for one that is no date, such as USEC_INFINITY."""
    return microseconds if microseconds < _END_OF_DATES else 0


def infer_job_result(verb: JobType, unit: Unit | None) -> str:
    """Infer the result of a job from the state of its unit. Its signal was lost."""
    is_down, is_active = unit is None or unit.has_ended, unit is not None and unit.is_active
    return "done" if (is_down if verb is JobType.STOP else is_active) else "failed"


def was_stopped_on_request(result: str, run: RunTimestamps) -> bool:
    """Return whether a failed unit failed during a requested stop.

    A process that fails by itself exits before the unit leaves its active state. During a stop it exits after that.
    systemd also stops a service after a missed watchdog, a kill for memory, and RuntimeMaxSec=: this is no request.
    """
    if result in ("watchdog", "oom-kill", "start-limit-hit"):
        return False
    if result == "timeout" and run.active_exit - run.active_enter >= run.runtime_max:
        return False
    return run.main_start <= run.active_exit < run.main_exit


def has_run_before_exit(active_enter: int, state_change: int, reloads: Sequence[Sequence[Any]]) -> bool:
    """Return whether a unit that is `active (exited)` was `active (running)` before. Times are monotonic.

    A unit that left no process has not changed since it became active, except by a reload. `reloads` is ExecReload=:
    the fourth field from the end of each command is the time of its exit.
    """
    return bool(state_change > max([active_enter, *(command[-4] + 1_000_000 for command in reloads if command[-4])]))


def to_agent_error(err: BusError, doing: str) -> AgentError:
    """The AgentError for a failed call. `doing` is a verb with its object, such as "start x.service"."""
    word = err.name.rpartition(".")[2]
    if word in ("AccessDenied", "InteractiveAuthorizationRequired", "AuthFailed"):
        return Forbidden(
            Message(t"this agent may not {doing}: run `{ctl('config', 'apply', root=True)}` as root. {POLKIT_DOWN}"),
            code="not-allowed",
        )
    if "polkit" in err.message and "polkit" not in doing:  # systemd could not start polkit
        why = err.message.rstrip(".")
        return DependencyFailed(Message(t"cannot {doing}: polkit does not answer ({why}). Run: {ctl('doctor')}"))
    if word == "UnitMasked":
        return UnitMasked(f"cannot {doing}: {err.message}")
    if word == "NoSuchUnit":
        return NotFound(f"cannot {doing}: {err.message}")
    if word == "JobTypeNotApplicable":
        return Conflict(f"cannot {doing}: the unit does not support it", code="unsupported")
    if err.name == NO_REPLY or word in ("Timeout", "TimedOut"):  # systemd passes on how its call to polkit ended.
        return TimedOut(f"cannot {doing}: systemd did not answer in time")
    if err.name == CLOSED or word in ("NameHasNoOwner", "ServiceUnknown", "Disconnected"):
        return Unavailable(f"cannot {doing}: systemd is not reachable over D-Bus")
    return DependencyFailed(f"cannot {doing}: {err.message}")
