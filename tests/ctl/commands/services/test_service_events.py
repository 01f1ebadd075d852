"""cw-headctl services watch, on the agent's own server."""

import asyncio
import contextlib
import json
import signal
import sys
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.services.table.events import ServiceEvents
from agent.systemd.units import SystemdDisconnected, Unit, UnitChanged, UnitRemoved, UnitSnapshot
from agent.web.connections.event_streams import EventStreams
from agent.web.router import Route
from tests.support.ctl.running import service
from tests.support.systemd.service_events import supervisor_with
from tests.support.waiting import wait_for
from tests.support.web.http import served
from tests.support.web.routes import agent_routes

pytestmark = pytest.mark.release

UP = Unit("clusterware-a.service", active_state="active", sub_state="running", main_pid=7)
DOWN = replace(UP, active_state="failed", sub_state="failed", main_pid=0, result="exit-code")
OTHER = replace(UP, name="clusterware-bb.service")


class Watch:
    """A running cw-headctl services watch."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process

    async def line(self) -> str:
        """Return the next line, without the time."""
        return (await self._read(self.process.stdout)).partition("  ")[2]

    async def event(self) -> dict[str, object]:
        """Return the next line of JSON, without the time."""
        event: dict[str, object] = json.loads(await self._read(self.process.stdout))
        assert isinstance(event.pop("time"), str)
        return event

    async def error_line(self) -> str:
        """Return the next line of standard error."""
        return await self._read(self.process.stderr)

    async def interrupt(self) -> tuple[int, bytes]:
        """Press Ctrl-C. Return the exit status, and the rest of standard error."""
        self.process.send_signal(signal.SIGINT)
        _, errors = await self.process.communicate()
        return self.process.returncode or 0, errors

    @staticmethod
    async def _read(stream: asyncio.StreamReader | None) -> str:
        assert stream is not None
        async with asyncio.timeout(20):
            return (await stream.readline()).decode().rstrip("\n")


@contextlib.asynccontextmanager
async def watching(path: Path, *words: str) -> AsyncIterator[Watch]:
    """Run the command until the block ends."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "agent.ctl", "--socket", str(path), "services", "watch", *words),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        yield Watch(process)
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


@pytest.fixture
def events() -> ServiceEvents:
    events = ServiceEvents()
    events.on_event(UnitSnapshot((OTHER, UP)))
    return events


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "socket"


def routes(events: ServiceEvents) -> list[Route]:
    return agent_routes(supervisor=supervisor_with(events))


async def test_services_and_then_changes_are_printed_until_ctrl_c(path: Path, events: ServiceEvents) -> None:
    async with served(path, routes(events)), watching(path) as watch:
        assert await watch.line() == "clusterware-a                up    active (running)         success"
        assert await watch.line() == "clusterware-bb               up    active (running)         success"
        events.on_event(UnitChanged(DOWN))
        assert await watch.line() == "clusterware-a                down  failed (failed)          exit-code"
        events.on_event(UnitRemoved(UP.name))
        assert (await watch.line()).split() == ["clusterware-a", "gone", "-"]
        events.on_event(SystemdDisconnected("the bus is away"))
        assert await watch.error_line() == "cw-headctl: the agent has lost its connection to systemd: the bus is away"
        assert await watch.interrupt() == (0, b"")


async def test_json_has_one_line_for_each_event(path: Path, events: ServiceEvents) -> None:
    words = ("--json", "clusterware-a", "clusterware-bb.service")
    async with served(path, routes(events)), watching(path, *words) as watch:
        table = await watch.event()
        assert (table["event"], len(list(table["services"]))) == ("table", 2)  # type: ignore[call-overload]
        events.on_event(UnitChanged(replace(UP, name="clusterware-c.service")))
        events.on_event(UnitRemoved(OTHER.name))
        gone = {"name": "clusterware-bb", "unit": OTHER.name}
        assert await watch.event() == {"event": "removed", "service": gone}
        events.on_event(SystemdDisconnected("the bus is away"))
        assert await watch.event() == {"event": "lost", "reason": "the bus is away"}


async def test_a_broken_connection_is_made_again(path: Path, events: ServiceEvents) -> None:
    async with watching(path) as refused:
        assert "no agent answers" in await refused.error_line()
        assert await refused.process.wait() == 4
    async with contextlib.AsyncExitStack() as stack:
        async with served(path, routes(events)) as api:
            watch = await stack.enter_async_context(watching(path, "clusterware-a"))
            await watch.line()
            api.stop()
            assert "this agent is stopping. Connecting again" in await watch.error_line()
        path.unlink()
        events.on_event(UnitChanged(DOWN))
        async with served(path, routes(events)):
            assert await watch.error_line() == "cw-headctl: connected again"
            assert (await watch.line()).split()[1] == "down"
            assert await watch.interrupt() == (0, b"")


async def test_an_unknown_service_is_a_wrong_argument(path: Path, events: ServiceEvents) -> None:
    streams = EventStreams()
    async with served(path, routes(events), streams=streams), watching(path, "sshd") as watch:
        assert "there is no service sshd" in await watch.error_line()
        assert await watch.process.wait() == 2
        await wait_for(lambda: not len(streams))


async def test_the_watch_continues_if_a_service_is_missing_from_a_later_table(
    path: Path, events: ServiceEvents
) -> None:
    async with served(path, routes(events)), watching(path, "clusterware-a") as watch:
        await watch.line()
        events.on_event(UnitSnapshot((OTHER,), 0))
        assert (await watch.line()).split() == ["clusterware-a", "gone", "-"]
        events.on_event(UnitSnapshot((UP, OTHER), 0))
        assert (await watch.line()).split()[:2] == ["clusterware-a", "up"]


async def test_control_characters_in_events_are_replaced(path: Path) -> None:
    fields = ("name", "status", "active_state", "sub_state", "result")
    table = json.dumps([service("a") | dict.fromkeys(fields, "\x1b]0;mine\x07\x1b[2J")])

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nConnection: close\r\n\r\nevent: table\ndata: " + table.encode() + b"\n\n")
        await writer.drain()
        writer.close()

    async with await asyncio.start_unix_server(serve, path), watching(path) as watch:
        line = await watch.line()
        assert line.isprintable()
        assert line.count("?]0;mine??[2J") == len(fields)
