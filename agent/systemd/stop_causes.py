"""Finds the unit because of which systemd has stopped a service. systemd does not record it.

Closeness in time is no evidence: a script may stop one unit after the other. The order of the jobs is.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

from agent.systemd.bus import CLOSED, NO_REPLY, BusError
from agent.systemd.proxy import SystemdProxy
from agent.systemd.unit_details import related_units
from agent.systemd.units import Unit

_MAX_UNITS = 50
"""The most units that are read for one stop."""
_BINDINGS = ("BindsTo", "StopPropagatedFrom")
_DEPENDENCIES = ("Requires", "Requisite", "PartOf", *_BINDINGS)
_TIMES = ("InactiveExitTimestampMonotonic", "ActiveExitTimestampMonotonic")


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
    has_ended: bool = False
    has_stop_job: bool = False
    after: tuple[str, ...] = ()
    """Units that a requested stop reaches only when this one has ended (After=)."""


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


async def has_failed_binding(systemd: SystemdProxy, unit: str) -> bool:
    """Return whether a unit is bound to one that went down without a request, also through others. Raises BusError."""
    try:
        chain = [await _read_unit(systemd, unit)]
        for dependent in chain:  # A breadth-first search: the list grows during the loop.
            names = set(dependent.bound_to) - {known.name for known in chain}
            for name, state in (await systemd.read_loaded(names, {})).items():
                other = await _read_unit(systemd, name)
                if _went_down_by_itself(dependent, other, state):
                    return True
                if len(chain) < _MAX_UNITS:
                    chain.append(other)
    except BusError as err:  # Other errors mean that a unit is gone.
        if err.name in (CLOSED, NO_REPLY):
            raise
    return False


def _went_down_by_itself(dependent: RelatedUnit, other: RelatedUnit, state: Unit) -> bool:
    """Judge the unit `other`, to which `dependent` is bound. It may run again: `state` is its present state."""
    if state.active_state == "failed" and not state.stop_requested:
        return True
    if other.left_active_at <= dependent.started_at:
        return False
    if other.name in dependent.after and other.left_active_at <= dependent.left_active_at:
        return True
    # A start by request resets the count of restarts, but a stop does not.
    is_back = state.is_active or state.active_state == "activating"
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
        has_ended=found.get("ActiveState") in ("inactive", "failed"),
        has_stop_job=has_stop_job,
        after=related_units(found, "After"),
    )
