"""The four checks for each fault of a dependency. docs/reference/dependency-failures.md has the promises.

1. Within a minute, `status` names the dependency and the next step. One that is only slow raises no finding.
2. The features that do not use it still work, and the agent leaks no threads, descriptors or memory.
3. When it is back, the head recovers without a command. The advised commands run as printed.
4. The journal has the subject and the cause of the fault, and its end. Skipped time shortens the doctor's interval.

A dependency can be gone, hung, slow, full or read-only. The tests leave out the faults that it cannot have.
"""

import asyncio
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any

from agent.doctor.finding_log import CONFIRMATION_TIME
from tests.faults.advice import try_command
from tests.faults.heads import Head, Usage
from tests.support.web.exposition import PROMTOOL

MINUTE = 60
"""Seconds of the agent's time within which it reports a fault, and its end."""
PATIENCE = 30.0
"""Real seconds for work that skipped time does not speed up."""
LONG = 120.0
"""The same for a change of the members of etcd, on a busy machine."""
POLL_INTERVAL = 0.5
"""Seconds. A look runs all checks of the doctor, so a shorter one would take a whole core."""
ROUNDS = 4
SLACK = Usage(threads=3, descriptors=3, memory=16 * 2**20)
"""Pools grow on demand. What leaks once in each of the ROUNDS exceeds this."""

Work = Callable[[], Awaitable[object]]
Findings = list[dict[str, Any]]


async def is_named(head: Head, part: str, advice: str) -> dict[str, Any]:
    """Check 1: within a minute `status` has a finding that matches both patterns, and an alert fires. Returns it."""

    def matching(problems: Findings) -> Findings:
        return [one for one in problems if re.search(part, one["detail"]) and re.search(advice, one["todo"] or "")]

    finding = matching(await _wait_for_status(head, lambda problems: bool(matching(problems))))[0]
    if PROMTOOL.exists():
        assert await head.alerts(), finding
    await head.site.skip(CONFIRMATION_TIME)
    finding = matching(await _wait_for_status(head, lambda problems: bool(matching(problems))))[0]
    head.named.append(finding)
    return finding


async def rest_works(head: Head, works: Sequence[Work], suffers: Sequence[Work] = (), *, pause: float = 5) -> None:
    """Check 2: the `works` succeed, and the agent stays level while a monitor asks, and people try what `suffers`.

    `pause` seconds are skipped after each round.
    """

    async def use() -> None:
        await asyncio.gather(head.problems(), head.answers(), *(work() for work in (*works, *suffers)))
        await head.site.skip(pause)

    await use()
    before = head.usage()
    for _ in range(ROUNDS):
        await use()
    async with _patience(lambda: f"it had {before}, and has {head.usage()}"):
        while any(now > then + slack for now, then, slack in zip(head.usage(), before, SLACK, strict=True)):  # noqa: ASYNC110
            await asyncio.sleep(0.05)
    if head.journal is None:  # A journal that has a fault gets its lines only afterwards.
        for finding in head.named:
            await _wait_for_journal(head, finding, bool)  # The fault must last until the doctor has confirmed it.


async def is_well(head: Head) -> None:
    """Check 3: within a minute `status` has no finding, and the agent is ready. Then check 4."""
    await _wait_for_status(head, lambda problems: not problems)
    # Skipped time may have used up nearly all of the last confirmation by a quorum. The next one needs real time.
    async with _patience(lambda: "the database is not ready"):
        while (unready := await head.unready()) == ["database"]:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
    assert unready == []
    while head.named:
        finding = head.named.pop()
        events = await _wait_for_journal(head, finding, lambda events: events[-1:] == ["cleared"])
        assert events[0] == "raised"
        for step in (*finding["detail_steps"], *finding["steps"]):
            for words in filter(None, [step["command"], *(chained["words"] for chained in step["chained"])]):
                await asyncio.to_thread(try_command, head.daemon.unix, words)


async def _wait_for_journal(head: Head, finding: dict[str, Any], accept: Callable[[list[str]], bool]) -> list[str]:
    async with _patience(lambda: f"the journal has {head.events_of(finding)} for {finding}"):
        while not accept(events := head.events_of(finding)):
            await head.site.skip(5)
            await head.problems()  # The doctor's checks need real time. Skipped time alone would time them out.
    return events


async def raises_no_alarm(head: Head, works: Sequence[Work]) -> None:
    """The checks of a part that is slow in real time. Skipped time would make it hang."""
    await rest_works(head, works, pause=0)
    await _wait_for_status(head, lambda problems: not problems, skip=0)


def soon(work: Work) -> Work:
    """Return work that is repeated until it succeeds. After skipped time, a head must confirm its quorum again."""

    async def repeat() -> None:
        failure = None
        async with _patience(lambda: str(failure), LONG):
            while True:
                try:
                    await work()
                    return
                except AssertionError as err:
                    failure = err
                await asyncio.sleep(POLL_INTERVAL)

    return repeat


async def _wait_for_status(head: Head, accept: Callable[[Findings], bool], skip: int = MINUTE) -> Findings:
    problems: Findings = []
    for _ in range(skip // 5):
        if accept(problems := await head.problems()):
            return problems
        await head.site.skip(5)
    async with _patience(lambda: f"status has {[(one['detail'], one['todo']) for one in problems]}"):
        while not accept(problems := await head.problems()):  # noqa: ASYNC110
            await asyncio.sleep(POLL_INTERVAL)
    return problems


@asynccontextmanager
async def _patience(describe: Callable[[], str], seconds: float = PATIENCE) -> AsyncIterator[None]:
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise AssertionError(describe()) from None
