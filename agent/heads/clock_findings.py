"""Findings about the clocks of the heads, which are read from their answers."""

import asyncio
import contextlib
from collections.abc import Callable, Mapping, Sequence
from statistics import median

from msgspec import Struct

from agent.base.clock import Clock
from agent.base.errors import AgentError
from agent.base.text.advice import Message, command
from agent.base.text.formatting import format_duration
from agent.doctor.finding import THIS_HEAD, Finding, Level, failed, head_name, ok, warning
from agent.heartbeat.failure_detector import FailureDetector
from agent.peers.client import HttpPeerClient
from agent.peers.messages import PeerResponse
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.tls.cluster_members import ClusterMembers
from agent.web.wire import HEALTH

PEER_TIMEOUT = 1.5
"""Seconds. A whole check has 2 s."""
WARN_CLOCK_OFFSET = 5.0
"""Seconds. The offset is read from the HTTP header Date, which has whole seconds."""
FAIL_CLOCK_OFFSET = 60.0
"""Seconds from which a head refuses the tokens of another head."""
WRONG_CLOCK_MEMORY = 30.0
"""Seconds for which such a clock counts without a new answer. Otherwise one slow answer would advise a recovery."""


class PeerClocks(Struct, frozen=True):
    """Asks the other heads for their time."""

    members: Callable[[], ClusterMembers]
    detector: FailureDetector
    peers: HttpPeerClient
    pinned_ca_client: PinnedCaClient
    clock: Clock
    wrong_clocks: dict[str, tuple[float, float]] = {}
    """By uid, the time that a head with a very different clock has told, and when that was by the monotonic clock."""

    async def find_wrong_clock(self) -> Finding | None:
        """Return the finding for the first silent head with a very different clock. Raises Unavailable."""
        members, detector = self.members(), self.detector
        silent = {
            uid: head.url
            for uid, head in members.heads.items()
            if head.url and uid in detector.peers and not detector.is_heard(detector.peers[uid])
        }
        offsets, _ = await self.query(silent, ())  # All of them: the doctor needs a majority of the clocks.
        findings = (check_clocks(members.self_uid, {uid: offsets[uid]})[0] for uid in silent if uid in offsets)
        return next((finding for finding in findings if finding.level is Level.FAILED), None)

    async def query(self, urls: Mapping[str, str], up: Sequence[str]) -> tuple[dict[str, float], dict[str, Message]]:
        """Return the offsets of the clocks of these heads in seconds, and the errors of the heads that are `up`."""
        clock_offsets: dict[str, float] = {}
        errors: dict[str, Message] = {}

        async def query(uid: str) -> None:
            sent, response = self.clock.now().timestamp(), None
            deadline = asyncio.get_running_loop().time() + PEER_TIMEOUT
            if uid in up:
                try:
                    response = await self.peers.request(uid, "GET", HEALTH.path, timeout=PEER_TIMEOUT)
                except AgentError as err:
                    errors[uid] = err.message
            response = response or await self._probe(uid, urls[uid], deadline)
            if response is not None and (date := response.date) is not None:
                clock_offsets[uid] = clock_offset(date.timestamp(), sent, self.clock.now().timestamp())
                self.wrong_clocks.pop(uid, None)
                if abs(clock_offsets[uid]) >= FAIL_CLOCK_OFFSET:
                    self.wrong_clocks[uid] = date.timestamp(), self.clock.monotonic()
            elif uid in self.wrong_clocks:
                told, told_at = self.wrong_clocks[uid]
                if (age := self.clock.monotonic() - told_at) < WRONG_CLOCK_MEMORY:
                    clock_offsets[uid] = told + age - self.clock.now().timestamp()

        async with asyncio.TaskGroup() as group:
            for uid in urls:
                group.create_task(query(uid))
        return clock_offsets, errors

    async def _probe(self, uid: str, url: str, deadline: float) -> PeerResponse | None:
        """Ask a head without certificates, because a very wrong clock makes them invalid."""
        with contextlib.suppress(AgentError, TimeoutError):
            async with asyncio.timeout_at(deadline):
                response, _ = await self.pinned_ca_client.probe(url)
            if response.status == 200 and response.data["uid"] == uid:
                return response
        return None


def clock_offset(date: float, sent: float, received: float) -> float:
    """Return by how many seconds a clock is ahead, given its HTTP Date between two moments of this head's clock."""
    return date + 0.5 - (sent + received) / 2


def check_clocks(self_uid: str, offsets: Mapping[str, float]) -> list[Finding]:
    """Find clocks that are wrong. `offsets` are the seconds by which the clocks of other heads are ahead.

    The median of all clocks counts as right. With two heads, nothing shows which clock is wrong.
    """
    if not offsets:
        return [ok("clock", THIS_HEAD, "there is no other clock to compare it with")]
    if len(offsets) == 1:
        ((uid, offset),) = offsets.items()
        if abs(offset) < WARN_CLOCK_OFFSET:
            return [ok("clock", "all heads", "the clocks of both heads agree")]
        detail = f"its clock is {_format_offset(offset)} that of this head; either clock may be wrong"
        return [_clock_finding(uid, detail, offset, "there or here")]
    clocks = {self_uid: 0.0, **offsets}
    middle = median(clocks.values())
    found = []
    for uid, offset in sorted(clocks.items()):
        if abs(offset - middle) >= WARN_CLOCK_OFFSET:
            detail = f"its clock is {_format_offset(offset - middle)} the other heads'"
            where = "here" if uid == self_uid else "there"
            found.append(_clock_finding(head_name(uid, self_uid), detail, offset - middle, where))
    return found or [ok("clock", "all heads", f"the clocks of all {len(clocks)} heads agree")]


def _clock_finding(subject: str, detail: str, offset: float, where: str) -> Finding:
    on = None if subject == THIS_HEAD else subject
    todo = Message(
        t"correct the clock {where}: `{command('timedatectl', on=on)}`, `{command('chronyc', 'tracking', on=on)}`"
    )
    if abs(offset) >= FAIL_CLOCK_OFFSET:
        return failed("clock", subject, f"{detail}: tokens and certificates may be refused", todo, cause="clock-offset")
    return warning("clock", subject, detail, todo, cause="clock-offset")


def _format_offset(offset: float) -> str:
    seconds = abs(offset)
    if seconds >= FAIL_CLOCK_OFFSET:
        seconds = round(seconds / 60) * 60  # 23:59:59 is shown as 1 day.
    return f"{format_duration(seconds)} {'ahead of' if offset > 0 else 'behind'}"
