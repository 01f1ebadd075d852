"""The checks of a disk that is slow."""

import asyncio
from collections.abc import Sequence
from pathlib import Path

from agent.doctor.doctor import CHECK_TIMEOUT
from tests.faults.checks import Work, rest_works
from tests.faults.heads import STEP, Head
from tests.support.machine.disk_faults import frozen


async def raises_no_alarm(head: Head, disk: Path, works: Sequence[Work]) -> None:
    """The loop disk stalls again and again, for longer than a check may take. The `works` go on meanwhile."""

    async def stall() -> None:
        with frozen(disk):
            asked = asyncio.gather(head.problems(), head.daemon.data("GET", "/readyz"))
            await asyncio.gather(head.answers(), *(work() for work in works))
            await head.site.skip(CHECK_TIMEOUT + STEP)
        assert (await asked)[0] == []
        await head.site.skip(5)
        # The doctor's own run must end before the next stall. A request behind it could see a work that is half done.
        await head.problems()

    await rest_works(head, [stall], pause=0)
