"""A head that is lost three times within an hour is reported, also while it is up."""

import signal
from datetime import timedelta

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec.structs import replace

from agent.base.text.formatting import rfc3339
from agent.heartbeat.findings import check_losses
from agent.heartbeat.losses import WINDOW, LossHistory
from tests.heartbeat.test_failure_detector import Observer
from tests.support.agents.daemon import configure, ready
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.cluster_members import ME, OTHER, PEER, head, members
from tests.support.fakes.memory_state import MemoryState


class Site(Observer):
    """Each event ends with all heads up."""

    def __init__(self, file=None):
        super().__init__(PEER, OTHER)
        self.history = LossHistory(self.detector, file or MemoryState(), self.clock)
        self.settle()

    def settle(self):
        self.wait(5, PEER, OTHER)

    def start_again(self, *, crashed):
        self.run_ids[PEER] += "+"
        for _ in range(2):
            self.receive(PEER, crashed=crashed)
        self.settle()

    def cut(self):
        self.wait(8, OTHER)
        self.settle()

    def power_failure(self):
        self.wait(8, OTHER)
        self.start_again(crashed=True)

    def quick_crash(self):
        self.start_again(crashed=True)

    def stop(self):
        self.receive(PEER, stopping=True)
        self.wait(8, OTHER)
        self.start_again(crashed=False)

    def restart(self):
        self.receive(PEER, stopping=True, restarting=True)
        self.wait(8, OTHER)
        self.start_again(crashed=False)

    def restart_with_a_lost_announcement(self):
        self.start_again(crashed=False)

    def restart_that_is_not_saved(self):
        self.receive(PEER, stopping=True, restarting=True)
        self.start_again(crashed=True)

    def maintenance(self):
        before = self.roster.now
        self.roster.now = members({PEER: replace(head(), maintenance="2999-01-01T00:00:00Z"), OTHER: head()})
        self.power_failure()
        self.quick_crash()
        self.roster.now = before
        self.settle()

    def own_pause(self):
        self.clock.move(20)
        self.settle()

    def own_cut(self):
        self.can_write = False
        self.wait(20)
        self.can_write = True
        self.settle()


LOSSES = [Site.cut, Site.power_failure, Site.quick_crash]
HARMLESS = [
    Site.stop,
    Site.restart,
    Site.restart_with_a_lost_announcement,
    Site.restart_that_is_not_saved,
    Site.maintenance,
    Site.own_pause,
    Site.own_cut,
]


@given(st.lists(st.sampled_from(LOSSES + HARMLESS), max_size=8))
def test_each_unannounced_loss_counts_once_and_nothing_else_does(events):
    site = Site()
    for event in events:
        event(site)
    assert site.history.count_recent() == {ME: 0, OTHER: 0, PEER: sum(event in LOSSES for event in events)}


def test_the_warning_begins_with_the_third_loss_and_ends_by_itself():
    site = Site()
    for _ in range(3):
        assert check_losses(site.history.count_recent(), ME) == []
        site.cut()
    (finding,) = check_losses(site.history.count_recent(), ME)
    assert (finding.subject, finding.level, finding.cause) == (PEER, "warning", "head-unstable")
    site.clock.move(WINDOW - 30)
    assert check_losses(site.history.count_recent(), ME) == []


def test_a_replacement_with_the_same_uid_inherits_no_losses():
    site = Site()
    site.power_failure()
    site.roster.now = members({PEER: replace(head(), joined="2030-01-01T00:00:00Z"), OTHER: head()})
    site.settle()
    assert site.history.count_recent()[PEER] == 0


@pytest.mark.parametrize(("clock_error", "count"), [(timedelta(0), 1), (timedelta(days=365), 2)])
def test_what_a_head_saw_before_it_joined_again_does_not_count(clock_error, count):
    """The others stop their heartbeats to a head that leaves. A date of joining in the future must hide nothing."""
    site = Site()
    site.cut()
    own = replace(head(), joined=rfc3339(site.clock.now() + clock_error))
    site.roster.now = members({ME: own, PEER: head(), OTHER: head()})
    site.settle()
    site.cut()
    assert site.history.count_recent()[PEER] == count


async def test_a_restart_of_the_observer_neither_forgets_nor_repeats_a_loss():
    file = MemoryState()
    before = Site(file)
    before.quick_crash()
    await before.history.end_run()
    after = Observer(PEER, OTHER)
    after.clock.move(60)
    history = LossHistory(after.detector, file, after.clock)
    await history.load()
    after.wait(3, OTHER, heard={PEER: 0.0})
    assert after.detector.peers[PEER].state == "up"
    after.receive(PEER, crashed=True)
    assert history.count_recent()[PEER] == 1


async def test_a_run_tells_the_other_heads_that_the_one_before_has_crashed():
    file = MemoryState()
    file.content = {"is_running": True}
    site = Site(file)
    await site.history.load()
    assert site.detector.next_heartbeat().crashed


@pytest.mark.release
async def test_a_single_head_reports_its_own_crashes(tmp_path):
    config = configure(tmp_path)
    seen = []
    for number in (signal.SIGKILL, signal.SIGTERM, signal.SIGKILL, signal.SIGKILL, signal.SIGTERM, signal.SIGTERM):
        with ready(config) as agent:
            findings = (await agent.data("GET", "/head/doctor"))["findings"]
            seen.append([one["detail"] for one in findings if one["cause"] == "head-unstable"])
            agent.signal(number)
            agent.ended()
    assert seen == [[]] * 4 + [["its agent has started 3 times in the last hour after a crash or a power failure"]] * 2


@pytest.mark.parametrize("content", ["{", '{"times": 1, "is_running": true}'])
async def test_a_damaged_history_starts_again(tmp_path, content):
    head = LocalHead(tmp_path)
    head.state.mkdir(exist_ok=True)
    (head.state / "lost-heads.json").write_text(content)
    async with head.running():
        await head.agent.heartbeats.losses.begin_run()
        assert head.agent.heartbeats.losses.count_recent() == {head.uid: 0}
