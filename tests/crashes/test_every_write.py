"""The n-th write of an operation fails or kills the agent. After a crash nothing is lost, and a repeat succeeds.

CRASH_POINTS is the number of trials for each operation, or `all`. SEED chooses the sample and its order.
A kill keeps the page cache, so this is no test of a power failure.
"""

import asyncio
import itertools
import os
import random
from contextlib import ExitStack, suppress

import aiohttp
import pytest

from tests.crashes.heads import ADDRESSES, QUIET_TIME, TIMEOUT, Fault, start_head
from tests.crashes.operations import BINARY, Clean, EmptyTrash, Leave, Removal, Upload
from tests.support.machine.private_network import private_network
from tests.support.machine.sqlite_files import value
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.release, pytest.mark.etcd, pytest.mark.room]

SAMPLES = {Upload: 16, Removal: 8, EmptyTrash: 8, Clean: 8, Leave: 3}
RETRY_TIME = 5.0
"""Seconds between the fault and the crash if there is no answer. A leave retries for ever."""


async def interrupt(operation, fault, point):
    """Run the operation with a fault, then crash. Returns whether it was acknowledged."""
    head = operation.head
    await head.wait_until_quiet()
    head.arm(fault, point)
    request = asyncio.create_task(operation.run())
    await wait_for(lambda: request.done() or head.control.call, seconds=TIMEOUT)
    is_done = False
    with suppress(aiohttp.ClientError, TimeoutError):
        is_done = await asyncio.wait_for(request, RETRY_TIME)
        await asyncio.sleep(QUIET_TIME)  # A job that cleans up may do harm now.
    await head.crash()
    return is_done


async def run_round(operation, fault, point):
    """Return the number of writes until the crash."""
    head = operation.head
    await operation.prepare()
    is_done = await interrupt(operation, fault, point)
    print(f"{fault.name} at {point}: {head.control.call.decode()} {head.control.path.decode()}, done: {is_done}")
    assert is_done or point, "it fails without a fault"
    await operation.check(is_done)
    await operation.repeat()
    assert await head.read_image("needed") == BINARY
    assert value(head.state / "current/records.db", "PRAGMA integrity_check") == "ok"
    return head.control.count


@pytest.mark.parametrize("kind", SAMPLES)
async def test_nothing_is_lost_and_a_repeat_succeeds(kind, tmp_path, capsys):
    wanted = os.environ.get("CRASH_POINTS", SAMPLES[kind])
    with private_network(ADDRESSES), start_head(tmp_path, 1) as head, ExitStack() as stack:
        await head.restarted()
        head.control.skips_drafts = wanted != "all"
        operation = kind(head, stack)
        await operation.set_up()
        points = await run_round(operation, Fault.ERROR, 0)
        trials = list(itertools.product(Fault, range(1, points + 1)))
        random.Random(os.environ.get("SEED", "0")).shuffle(trials)
        if wanted != "all":
            del trials[int(wanted) :]
        injected = 0
        for fault, point in trials:
            if await run_round(operation, fault, point) >= point:
                injected += 1
        if wanted == "all":  # Background jobs and the size of the database vary the number of writes.
            for fault in Fault:
                point = points + 1
                while await run_round(operation, fault, point) >= point:
                    injected += 1
                    point += 1
    assert injected
    with capsys.disabled():
        print(f"\n{kind.__name__}: {points} writes, {len(Fault)} kinds of fault, {injected} faults injected")


async def test_an_upload_whose_commit_is_not_synced_causes_no_record_without_a_file(tmp_path):
    with private_network(ADDRESSES), start_head(tmp_path, 1) as head, ExitStack() as stack:
        await head.restarted()
        upload = Upload(head, stack)
        await upload.set_up()
        await upload.prepare()
        await head.wait_until_quiet()
        head.arm(Fault.LASTING_ERROR, 0)
        head.control.call = b"fdatasync"
        assert not await upload.run()
        await asyncio.sleep(QUIET_TIME)
        await head.crash()
        await upload.check(is_done=False)
