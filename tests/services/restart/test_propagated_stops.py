"""Another unit is blamed for a stop only with evidence, and only until the service runs again."""

from dataclasses import replace
from unittest.mock import AsyncMock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.errors import TimedOut
from agent.services.restart.propagated_stops import PropagatedStops
from agent.services.saved_state import SavedStateFile
from agent.systemd.jobs import JobOrder
from agent.systemd.stop_causes import RelatedUnit, StopCause, judge_stop, read_stop_cause
from agent.systemd.units import JobEnded, Unit

SERVICE = RelatedUnit("web", ("db", "disk"), ("disk",), ("rival",), started_at=10, left_active_at=20)
UP = Unit("web.service", active_state="active", since=1, job_id=7)
DOWN = Unit("web.service", since=2)


@pytest.mark.parametrize(
    ("other", "had_earlier_job", "cause"),
    [
        (RelatedUnit("db", left_active_at=21), True, StopCause.STOPPED),
        (RelatedUnit("db", has_stop_job=True), True, StopCause.STOPPED),
        (RelatedUnit("db", has_ended=True), True, StopCause.STOPPED),
        (RelatedUnit("db", left_active_at=5), True, None),
        (RelatedUnit("db", left_active_at=19, has_ended=True), False, None),
        (RelatedUnit("disk", left_active_at=19), False, StopCause.ENDED),
        (RelatedUnit("disk", left_active_at=5), False, None),
        (RelatedUnit("disk", left_active_at=21), False, None),
        (RelatedUnit("rival"), True, StopCause.CONFLICT),
        (RelatedUnit("rival"), False, None),
        (RelatedUnit("backup", conflicts=("web",)), True, StopCause.CONFLICT),
        (RelatedUnit("backup", has_ended=True), True, None),
    ],
)
def test_the_cause_of_a_stop(other, had_earlier_job, cause):
    assert judge_stop(SERVICE, other, had_earlier_job=had_earlier_job) is cause


@pytest.mark.parametrize("is_shutting_down", [False, True])
async def test_a_shutdown_blames_no_unit(is_shutting_down):
    systemd = AsyncMock()
    systemd.properties.return_value = {"Conflicts": ["shutdown.target"]}
    systemd.is_shutting_down.return_value = is_shutting_down
    assert (await read_stop_cause(systemd, "web", ["shutdown.target"]) is None) == is_shutting_down


@given(st.permutations([*range(5)] * 2))
def test_the_earlier_jobs_are_those_with_a_lower_id_that_overlap(signals):
    order = JobOrder()
    overlaps = {}
    for job in signals:
        if job in overlaps:
            order.on_ended(job)
            assert order.find_earlier(job) == tuple(str(other) for other in sorted(overlaps.pop(job)) if other < job)
        else:
            order.on_queued((job, str(job)))
            overlaps[job] = set(overlaps)
            for others in overlaps.values():
                others.add(job)


class Systemd:
    """Blames db for each stop. `meanwhile` runs during the next call."""

    def __init__(self, before=UP):
        self.meanwhile = []
        self.stops = PropagatedStops(self, SavedStateFile(None), lambda _: DOWN)
        self.stops.on_change(before, DOWN)
        self.stops.on_job_ended(JobEnded(DOWN.name, "done"))

    async def read_stop_cause(self, _job):
        if self.meanwhile:
            self.meanwhile.pop()()
        return "db.service", StopCause.STOPPED

    async def reason(self, unit=DOWN):
        await self.stops.examine(lambda _: True)
        return str(self.stops.reason(unit))


async def test_the_cause_is_found_after_a_timeout_and_holds_for_that_stop_only():
    def time_out():
        raise TimedOut("no answer")

    systemd = Systemd()
    systemd.meanwhile.append(time_out)
    assert not await systemd.reason()
    assert await systemd.reason() == "systemd stopped it because db, which it depends on, was stopped"
    assert not await systemd.reason(replace(DOWN, since=3))


async def test_a_start_during_the_search_discards_its_result():
    systemd = Systemd()
    systemd.meanwhile.append(lambda: systemd.stops.on_change(DOWN, UP))
    assert not await systemd.reason()


@pytest.mark.parametrize("before", [replace(UP, job_id=0), replace(UP, active_state="activating")])
async def test_an_exit_and_the_end_of_a_one_shot_are_no_stops(before):
    assert not await Systemd(before).reason()
