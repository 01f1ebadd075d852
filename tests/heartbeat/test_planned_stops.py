"""A head that announced its stop has a limited time to return."""

import asyncio
from collections import defaultdict
from dataclasses import replace

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent.config import Config, LiveConfig
from agent.heartbeat.losses import LossHistory
from agent.heartbeat.planned_stops import RETURN_TIME, PlannedStops
from agent.heartbeat.state_rules import RESTART_TIMEOUT
from tests.heartbeat.test_shared_failure_detector import SharedHeads
from tests.support.fakes.cluster_members import ME, OTHER, PEER, head, members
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

    def stop(self, stopped: str = PEER, *, restarting: bool = False) -> None:
        last = self.detectors[stopped].next_heartbeat(stopping=True, restarting=restarting)
        self.alive.discard(stopped)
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
    assert site.stops.is_absence_planned(PEER)
    await site.wait(1)
    assert site.stops.judge_all() == {PEER: False}
    assert not site.stops.is_absence_planned(PEER)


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


@pytest.mark.parametrize("follows_reboot", [False, True])
async def test_a_restart_that_fails_gets_only_its_own_time(site: Site, *, follows_reboot: bool) -> None:
    if follows_reboot:
        await site.reboot()
    site.stop(restarting=True)
    await site.wait(RESTART_TIMEOUT - 1)
    assert site.is_excused
    assert site.stops.is_absence_planned(PEER)
    await site.wait(2)
    for _ in range(2):
        assert not site.is_excused
        assert not site.stops.is_absence_planned(PEER)
        assert site.stops.judge_all()[PEER] is False
        assert PEER in site.look().stopped_for  # So an eviction still waits.
        await site.restart_observer()


async def test_heartbeats_pass_on_that_a_restart_has_failed() -> None:
    site = Site(ME, PEER, OTHER)
    await site.observe()
    site.stop(restarting=True)
    await site.wait(RESTART_TIMEOUT + 1)
    site.boot(ME)
    site.detectors[ME].receive(site.detectors[OTHER].next_heartbeat(), site.clock.monotonic())
    await site.observe()
    assert site.stops.judge_all()[PEER] is False


async def is_reboot_excused(site: Site) -> bool:
    """Reboot within 25 s."""
    site.stop()
    await site.wait(5)
    is_excused = site.is_excused
    assert site.stops.judge_all()[PEER] is site.stops.is_absence_planned(PEER) is is_excused
    site.boot()
    await site.wait(20)
    return is_excused


@settings(max_examples=15)
@given(st.lists(st.sampled_from(["reboot", "reboot", "failed restart", "own restart", "pause"]), max_size=10))
def test_a_head_is_excused_at_most_twice_in_any_hour(events: list[str]) -> None:
    async def play() -> None:
        site = Site(ME, PEER, evict_after=20)
        await site.observe()
        granted = []
        for event in ["reboot", "reboot", *events, "reboot"]:
            now = site.clock.monotonic()
            if event == "reboot":
                is_due = sum(now - time < 3600 for time in granted) < 2
                assert await is_reboot_excused(site) is is_due
                granted += [now] * is_due
            elif event == "failed restart":
                site.stop(restarting=True)
                await site.wait(RESTART_TIMEOUT + 1)
                site.boot()
            elif event == "own restart":
                await site.restart_observer()
            else:
                site.clock.move(1790)
            await site.wait(6)

    asyncio.run(play())


async def test_reboots_in_maintenance_are_excused_and_do_not_count() -> None:
    site = Site(ME, PEER, evict_after=20)
    await site.observe()
    in_service = site.members
    in_maintenance = members({PEER: msgspec.structs.replace(head(), maintenance="2999-01-01T00:00:00Z")})
    excused = []
    for site.members in (in_maintenance, in_service, in_service, in_service, in_maintenance):
        await site.wait(1)
        excused.append(await is_reboot_excused(site))
    assert excused == [True, True, True, False, True]


async def test_a_small_step_of_the_clock_begins_no_further_downtime() -> None:
    site = Site(ME, PEER, evict_after=20)
    await site.observe()
    assert await is_reboot_excused(site)
    site.stop()
    site.clock.set_back(1)
    await site.wait(5)
    assert site.is_excused


async def test_the_downtimes_of_two_heads_are_kept_apart() -> None:
    site = Site(ME, PEER, OTHER)
    await site.observe()
    began = site.clock.now()
    await site.reboot()
    site.stop(OTHER)
    assert site.history.read_first_stop(PEER) == began
    site.members = members({OTHER: head()})
    await site.wait(1)
    site.history.record_first_stop(OTHER, site.clock.now())
    assert site.history.read_first_stop(PEER) is None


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
