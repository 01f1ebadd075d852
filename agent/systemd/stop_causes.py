"""Finds the unit because of which systemd has stopped a service. systemd does not record it.

Closeness in time is no evidence: a script may stop one unit after the other. The order of the jobs is.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

from agent.systemd.bus import CLOSED, NO_REPLY, BusError
from agent.systemd.dbus_interface import valid_timestamp
from agent.systemd.proxy import SystemdProxy
from agent.systemd.unit_details import related_units
from agent.systemd.units import Unit

_MAX_UNITS = 50
"""The most units that are read for one stop."""
_BINDINGS = ("BindsTo", "StopPropagatedFrom")
_DEPENDENCIES = ("Requires", "Requisite", "PartOf", *_BINDINGS)
_TIMES = ("InactiveExitTimestampMonotonic", "ActiveExitTimestampMonotonic", "InactiveEnterTimestampMonotonic")


class StopCause(StrEnum):
    """What has happened to the other unit."""

    STOPPED = "stopped"
    ENDED = "ended"
    CONFLICT = "conflict"


@dataclass(frozen=True, slots=True)
class RelatedUnit:
    """A unit after a stop. Times are microseconds of the monotonic clock, and 0 if systemd has unloaded it."""

    name: str
    depends_on: tuple[str, ...] = ()
    """Units whose stop job also stops this one."""
    bound_to: tuple[str, ...] = ()
    """Units whose end stops this one, even without a job."""
    conflicts: tuple[str, ...] = ()
    started_at: int = 0
    left_active_at: int = 0
    ended_at: int = 0
    has_ended: bool = False
    has_stop_job: bool = False
    after: tuple[str, ...] = ()
    """Units that a requested stop reaches only when this one has ended (After=)."""

    @property
    def stopped_at(self) -> int:
        """When its last run began to stop. For a run that never became active, its end."""
        return self.left_active_at if self.left_active_at > self.started_at else self.ended_at


def judge_stop(service: RelatedUnit, other: RelatedUnit, *, had_earlier_job: bool) -> StopCause | None:
    """Return how another unit has caused the stop of a service, if it has. See `JobEnded.earlier_jobs`. Pure."""
    went_down = other.left_active_at > service.started_at
    if other.name in service.bound_to and went_down and other.left_active_at <= service.left_active_at:
        return StopCause.ENDED
    if not had_earlier_job:
        return None
    if other.name in service.conflicts or service.name in other.conflicts:
        return StopCause.CONFLICT
    # The signals lack the type of a job. It may have been a reload.
    if other.name in service.depends_on and (went_down or other.has_ended or other.has_stop_job):
        return StopCause.STOPPED
    return None


async def read_stop_cause(
    systemd: SystemdProxy, unit: str, earlier_jobs: Sequence[str]
) -> tuple[str, StopCause] | None:
    """Return the unit that has caused a stop, and how. None during a shutdown, which stops all. Raises BusError."""
    service = await _read_unit(systemd, unit)
    # systemd forgets the Conflicts= of a unit when it unloads that, so the unrelated units are read too.
    related = [name for name in earlier_jobs if name in (*service.depends_on, *service.conflicts)]
    names = list(dict.fromkeys((*related, *service.bound_to, *earlier_jobs)))
    if not names or await systemd.is_shutting_down():
        return None
    stopping = await systemd.find_jobs("stop")  # First: a job that ends meanwhile shows in the unit's state.
    for name in names[:_MAX_UNITS]:
        other = await _read_unit(systemd, name, has_stop_job=name in stopping)
        if cause := judge_stop(service, other, had_earlier_job=name in earlier_jobs):
            return name, cause
    return None


async def read_clean_end(systemd: SystemdProxy, unit: str) -> int:
    """Return `Unit.since` of an inactive unit whose last run has ended cleanly, or else 0. Raises BusError."""
    names = ("InactiveEnterTimestamp", "InactiveEnterTimestampMonotonic", "StateChangeTimestampMonotonic")
    try:
        found = await systemd.properties(unit, names)
    except BusError as err:
        if err.name in (CLOSED, NO_REPLY):
            raise
        return 0
    since, ended_at, changed_at = (found.get(name, 0) for name in names)
    # After `reset-failed`, or a new start, the state has changed since the end.
    return valid_timestamp(since) if changed_at == ended_at else 0


async def has_failed_binding(systemd: SystemdProxy, unit: str, *, is_old_stop: bool = False) -> bool:
    """Return whether a unit has stopped because one that it is bound to went down without a request. Raises BusError.

    The stop may have reached it through other units. With `is_old_stop`, they may have crashed at any time since.
    """
    try:
        stopped = await _read_unit(systemd, unit)
        chain = [stopped]
        for dependent in chain:  # A breadth-first search: the list grows during the loop.
            # A unit that one member of the chain only requires may be the binding of another.
            names = {*dependent.bound_to, *(set(dependent.depends_on) - {known.name for known in chain})} - {unit}
            for name, state in (await systemd.read_loaded(names, {})).items():
                other = await _read_unit(systemd, name)
                is_bound = name in dependent.bound_to
                # In a crash loop, each crash replaces the time of the one that has caused the stop.
                is_in_time = other.left_active_at <= stopped.stopped_at or (state.restarts > 0 and not is_old_stop)
                if is_bound and is_in_time and _went_down_by_itself(dependent, other, state, stopped.started_at):
                    return True
                may_have_propagated = is_bound or state.job_id != 0 or other.left_active_at > stopped.started_at
                if may_have_propagated and other not in chain and len(chain) < _MAX_UNITS:
                    chain.append(other)
    except BusError as err:  # Other errors mean that a unit is gone.
        if err.name in (CLOSED, NO_REPLY):
            raise
    return False


def _went_down_by_itself(dependent: RelatedUnit, other: RelatedUnit, state: Unit, not_before: int) -> bool:
    """Judge the unit `other`, to which `dependent` is bound. It may run again: `state` is its present state."""
    if state.active_state == "failed" and not state.stop_requested:
        return True
    if other.left_active_at <= not_before:
        return False
    if other.name in dependent.after and other.left_active_at <= dependent.stopped_at:
        return True
    if state.active_state == "deactivating" and not state.job_id:
        return True
    # A start by request resets the count of restarts, but a stop does not.
    # `state` is older than `other`: if it is active with a job, that may be the stop which `other` shows.
    is_back = (state.is_active and not state.job_id) or state.active_state == "activating"
    return state.sub_state.startswith("auto-restart") or (is_back and state.restarts > 0)


async def _read_unit(systemd: SystemdProxy, name: str, *, has_stop_job: bool = False) -> RelatedUnit:
    found = await systemd.properties(
        name, (*_DEPENDENCIES, *_TIMES, "Conflicts", "ConflictedBy", "ActiveState", "After")
    )
    return RelatedUnit(
        name,
        depends_on=related_units(found, *_DEPENDENCIES),
        bound_to=related_units(found, *_BINDINGS),
        conflicts=related_units(found, "Conflicts", "ConflictedBy"),
        started_at=found.get("InactiveExitTimestampMonotonic", 0),
        left_active_at=found.get("ActiveExitTimestampMonotonic", 0),
        ended_at=found.get("InactiveEnterTimestampMonotonic", 0),
        has_ended=found.get("ActiveState") in ("inactive", "failed"),
        has_stop_job=has_stop_job,
        after=related_units(found, "After"),
    )
