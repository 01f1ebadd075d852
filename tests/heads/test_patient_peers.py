"""A request for a search waits while the other head is not down, and every wait ends. The clock skips."""

import asyncio
import math

import pytest

from agent.base.errors import Unavailable
from agent.base.jobs.shutdown import GRACE, Shutdown
from agent.heads.patient_peers import LONGEST_SEARCH, QUORUM_GRACE, PatientPeers, StillSearching
from tests.base.skipping_loop import VirtualLoop
from tests.support.fakes.peers import MemoryPeers, answered

UID = "b" * 32
TIMEOUT = 25


class OtherHead:
    """Each time is in seconds since the request."""

    def __init__(self, search=180.0, suspect=(0, 0), down=math.inf, refusals=(), no_quorum=(0, 0), reboot=(0, 0)):
        self.no_quorum = no_quorum
        self.reboot = reboot
        """When its new kernel ends the connection, and when its agent listens."""
        self.search = search
        self.suspect = suspect
        self.down = down
        self.refusals = list(refusals)
        self.peers = MemoryPeers({UID: self.respond})
        self.shutdown = Shutdown()
        self.patient = PatientPeers(self.peers, self, self.shutdown, LONGEST_SEARCH)
        self.loop = VirtualLoop()

    def is_gone(self, _uid):
        return self.loop.time() >= self.down

    def has_quorum(self):
        return not self.no_quorum[0] <= self.loop.time() < self.no_quorum[1]

    def is_up(self, uid):
        return not self.is_gone(uid) and not self.is_suspect(uid)

    def is_suspect(self, _uid):
        return self.suspect[0] <= self.loop.time() < self.suspect[1]

    async def respond(self, _asked):
        if self.loop.time() < self.reboot[1]:
            await asyncio.sleep(self.reboot[0] - self.loop.time())
            raise Unavailable("cannot be reached", code="unreachable")
        if self.refusals:
            if refusal := self.refusals.pop(0):
                return refusal
            raise Unavailable("cannot be reached", code="unreachable")
        await asyncio.sleep(self.search)
        return answered("texts")

    def ask(self, method="GET"):
        """Returns the data or the error, and when it came."""
        with asyncio.Runner(loop_factory=lambda: self.loop) as runner:
            try:
                outcome = runner.run(self.patient.request(UID, method, "/search", timeout=TIMEOUT)).data
            except Unavailable as err:
                outcome = err
            return outcome, self.loop.time()


def test_a_gap_in_the_heartbeats_does_not_end_the_wait_or_repeat_the_request():
    head = OtherHead(suspect=(40, 44))
    assert head.ask() == ("texts", pytest.approx(180, abs=1))
    assert len(head.peers.asked) == 1


@pytest.mark.parametrize(("down", "end"), [(5, TIMEOUT), (100, 100)])
def test_the_wait_ends_when_the_head_is_down_but_not_before_its_timeout(down, end):
    error, time = OtherHead(down=down).ask()
    assert (error.code, "gone down" in error.reason, time) == ("unreachable", True, pytest.approx(end, abs=1))


def test_the_wait_has_a_limit_and_a_change_may_go_on():
    error, time = OtherHead(search=math.inf).ask("DELETE")
    assert (type(error), "may go on" in error.reason) == (StillSearching, True)
    assert time == pytest.approx(LONGEST_SEARCH, abs=1)


@pytest.mark.parametrize(
    ("method", "suspect", "refusals", "is_repeated"),
    [
        ("GET", (0, 4), [None, None], True),
        ("GET", (0, 0), [answered(status=503, code="stopping"), None], True),
        ("GET", (0, 0), [None], False),
        ("DELETE", (0, 4), [None], False),
    ],
)
def test_only_a_read_is_repeated_during_a_gap_or_a_restart(method, suspect, refusals, is_repeated):
    outcome, _ = OtherHead(suspect=suspect, refusals=refusals).ask(method)
    assert (outcome == "texts") is is_repeated


def test_a_stop_of_this_agent_ends_the_wait():
    head = OtherHead()
    head.loop.call_later(10, head.shutdown.begin)
    error, time = head.ask()
    assert (error.code, time) == ("stopping", pytest.approx(10 + GRACE, abs=1))


def test_the_progress_names_the_head_while_it_searches():
    head = OtherHead()
    steps = []
    head.loop.call_later(10, lambda: steps.append(head.patient.progress.step))
    head.ask()
    assert (steps[0].endswith(" is still searching"), head.patient.progress) == (True, None)


@pytest.mark.parametrize(("lost_at", "silent"), [(50, (0, 0)), (0, (0, math.inf))], ids=["meanwhile", "before"])
def test_the_wait_ends_soon_after_the_quorum(lost_at, silent):
    error, time = OtherHead(no_quorum=(lost_at, math.inf), suspect=silent).ask()
    assert ("no quorum" in error.reason, time) == (True, pytest.approx(lost_at + QUORUM_GRACE, abs=1))


@pytest.mark.parametrize("no_quorum", [(50, 55), (0, math.inf)], ids=["an election", "begun without a quorum"])
def test_a_head_that_is_up_is_still_awaited(no_quorum):
    assert OtherHead(no_quorum=no_quorum).ask()[0] == "texts"


def test_after_a_reboot_only_a_read_is_sent_again():
    assert OtherHead(reboot=(10, 20)).ask() == ("texts", pytest.approx(200, abs=1))
    assert OtherHead(reboot=(10, math.inf)).ask()[1] == pytest.approx(10 + TIMEOUT, abs=1)
    head = OtherHead(reboot=(10, 20))
    error, time = head.ask("DELETE")
    assert (error.code, time, len(head.peers.asked)) == ("unreachable", pytest.approx(10, abs=1), 1)
