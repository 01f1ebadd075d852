"""A head that announced its stop has a limited time to return."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace

import pytest

from agent.config import Config, LiveConfig
from agent.heartbeat.losses import LossHistory
from agent.heartbeat.planned_stops import RETURN_TIME, PlannedStops
from tests.heartbeat.test_shared_failure_detector import SharedHeads
from tests.support.fakes.cluster_members import ME, OTHER, PEER
from tests.support.fakes.memory_state import MemoryState


class Site(SharedHeads):
    """ME observes, and PEER stops."""

    def __init__(self, *uids: str, evict_after: float = 600.0) -> None:
        super().__init__(*uids)
        self.live = LiveConfig(replace(Config(), heads=replace(Config().heads, evict_after=evict_after)))
        self.file = MemoryState()
        self.runs: dict[str, int] = defaultdict(int)

    async def observe(self) -> None:
        self.history = LossHistory(self.detectors[ME], self.file, self.clock)
        await self.history.load()
        self.stops = PlannedStops(self.detectors[ME], self.history, self.live, self.clock)
        self.verdicts[ME].changed.set()
        await self.wait(6)

    async def restart_observer(self) -> None:
        await self.history.end_run()
        self.boot(ME)
        await self.observe()

    def boot(self, uid: str = PEER) -> None:
        self.runs[uid] += 1
        self.start(uid, f"run {self.runs[uid]}")

    def stop(self, *, restarting: bool = False) -> None:
        last = self.detectors[PEER].next_heartbeat(stopping=True, restarting=restarting)
        self.alive.discard(PEER)
        for uid in self.alive:
            self.detectors[uid].receive(last, self.clock.monotonic())

    async def reboot(self) -> None:
        self.stop()
        await self.wait(60)
        self.boot()
        await self.wait(5)

    @property
    def is_excused(self) -> bool:
        return PEER in self.stops.list_excused()


@pytest.fixture(params=[(ME, PEER), (ME, PEER, OTHER)], ids=["two", "three"])
async def site(request: pytest.FixtureRequest) -> Site:
    heads = Site(*request.param)
    await heads.observe()
    return heads


@pytest.mark.parametrize(("evict_after", "seconds"), [(90, 90), (600, 600), (3600, 600)])
async def test_the_time_is_evict_after_but_ten_minutes_at_most(evict_after: float, seconds: float) -> None:
    site = Site(ME, PEER, evict_after=evict_after)
    await site.observe()
    site.stop()
    await site.wait(seconds - 1)
    assert site.stops.judge_all() == {PEER: True}
    await site.wait(1)
    assert site.stops.judge_all() == {PEER: False}


@pytest.mark.parametrize("restarts", [False, True])
async def test_a_further_stop_does_not_extend_the_time(site: Site, *, restarts: bool) -> None:
    began = site.clock.now()
    await site.reboot()
    second = site.clock.now()
    site.stop()
    await site.wait(20)
    if restarts:
        await site.restart_observer()
    stop = site.stops.find(PEER)
    assert stop is not None
    assert (stop.time, (stop.deadline - began).total_seconds()) == (second, 600)


async def test_a_stop_after_the_deadline_gets_the_whole_time(site: Site) -> None:
    await site.reboot()
    await site.wait(540)
    site.stop()
    await site.wait(599)
    assert site.is_excused


async def test_a_restart_of_the_agent_uses_none_of_the_time(site: Site) -> None:
    site.stop(restarting=True)
    await site.wait(3)
    assert site.stops.is_returning(PEER)
    site.boot()
    await site.wait(100)
    site.stop()
    await site.wait(599)
    assert site.is_excused


async def test_the_others_have_time_to_connect_to_a_restarted_agent(site: Site) -> None:
    site.stop(restarting=True)
    await site.wait(1)
    site.boot()
    await site.wait(2)
    assert site.stops.is_returning(PEER)
    await site.wait(site.live.config.heartbeat.timeout)
    assert not site.is_excused


async def test_a_head_that_is_back_is_excused_briefly(site: Site) -> None:
    await site.reboot()
    assert (site.stops.find(PEER), site.is_excused) == (None, True)
    await site.wait(RETURN_TIME)
    assert not site.is_excused


@pytest.mark.parametrize("seconds_back", [1, 5])
async def test_a_crash_after_the_return_is_not_excused(site: Site, seconds_back: float) -> None:
    site.stop()
    await site.wait(20)
    site.boot()
    await site.wait(seconds_back)
    site.alive.discard(PEER)
    await site.wait(4)
    assert not site.is_excused
    site.boot()
    site.detectors[PEER].follows_crash = True
    await site.wait(2)
    assert not site.is_excused


async def test_an_observer_that_restarts_takes_no_crash_for_a_stop(site: Site) -> None:
    site.alive.discard(PEER)
    await site.wait(10)
    await site.restart_observer()
    assert site.stops.judge_all()[PEER] is False


def test_an_observer_that_knows_nothing_yet_contradicts_no_other() -> None:
    site = Site(ME, PEER)
    detector = site.detectors[ME]
    detector.tick()
    assert PlannedStops(detector, LossHistory(detector, site.file, site.clock), site.live, site.clock).judge_all() == {}
