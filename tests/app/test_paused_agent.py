"""A pause of the agent is no evidence against a service, or against the agent's own loops."""

import asyncio
import socket
import time

import pytest

from agent.app.daemon import _run_watchdog
from agent.base.jobs.loops import Loops
from agent.config import CheckConfig
from agent.services.health.probe import HealthProbe
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for


@pytest.fixture
def pause(monkeypatch):
    """Return a function that lets seconds pass in which nothing runs."""
    real = time.monotonic
    pauses = []
    monkeypatch.setattr(time, "monotonic", lambda: real() + sum(pauses))
    return pauses.append


async def test_an_answer_that_arrived_during_a_pause_passes_the_health_check(pause):
    async def serve(reader, writer):
        await reader.read(1000)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
        writer.close()
        pause(60)

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        check = CheckConfig(http=f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/")
        assert (await HealthProbe(DISKS).connect(check)).error is None


async def test_a_loop_is_stuck_only_if_it_stays_overdue_after_a_pause(pause, monkeypatch, tmp_path):
    monkeypatch.setenv("WATCHDOG_USEC", "200000")
    monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
    loops = Loops(DISKS)
    loops.add("idle", 10)
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as systemd, log_lines() as lines:
        systemd.bind(str(tmp_path / "notify"))
        watchdog = asyncio.create_task(_run_watchdog(loops))
        await asyncio.sleep(0)
        assert systemd.recv(100) == b"WATCHDOG=1"
        pause(40)
        await wait_for(lambda: "Loops are stuck" in [line["event"] for line in lines])
        watchdog.cancel()
        await asyncio.wait([watchdog])
        assert systemd.recv(100) == b"WATCHDOG=1"
