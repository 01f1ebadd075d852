"""Whole agents as processes, each with a bus and a fake systemd. The test can skip their time."""

import asyncio
import contextlib
import itertools
import mmap
import re
import signal
import socket
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from tests.support.agents.daemon import PROGRAM, Daemon, configure, started
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Spec
from tests.support.web.exposition import Scraped, list_firing
from tests.support.web.http import client

SERVICE = "httpd"
"""It runs on every head."""
STEP = 0.5
"""Seconds that are skipped at once: less than the interval of heartbeats."""
_NOT_INSTALLED = "static files"
_FACTS = {"finding": "id", "subject": "subject", "cause": "cause"}
_numbers = itertools.count()


class Usage(NamedTuple):
    """What a process holds. `memory` is in bytes."""

    threads: int
    descriptors: int
    memory: int


@dataclass
class Head:
    """An agent and its machine. The methods without a result assert that a feature works."""

    site: Site
    daemon: Daemon
    bus: PrivateBus
    systemd: FakeSystemd
    run: Callable[[], Awaitable[Daemon]]
    named: list[dict[str, Any]] = field(default_factory=list)
    """The findings of its faults, until the test has seen their end in the journal."""
    journal: list[bytes] | None = None
    """The datagrams, if it logs to a journal."""
    _former_log: str = ""

    async def restart(self) -> None:
        """Stop the agent unless it has ended, and start it again."""
        self._former_log += (await asyncio.to_thread(self.daemon.stop))[1]
        self.daemon = await self.run()

    async def problems(self) -> list[dict[str, Any]]:
        """Return the findings that `status` shows. Nobody has installed root's files for this agent."""
        findings = (await self.daemon.data("GET", "/head/doctor"))["findings"]
        return [one for one in findings if one["level"] != "ok" and one["check"] != _NOT_INSTALLED]

    async def unready(self) -> list[str]:
        """Return the dependencies for which GET /readyz fails."""
        status, answer = await self.daemon.ask("GET", "/readyz")
        names = [one["name"] for one in answer["data"] if not one["ready"]]
        assert status == (503 if names else 200), answer
        return names

    def events_of(self, finding: dict[str, Any]) -> list[str]:
        """Return the events of the lines that have the ID, the subject and the cause of a finding."""
        if self.journal is None:
            lines = (self._former_log + self.daemon.log).splitlines()
        else:
            lines = [datagram.decode(errors="replace") for datagram in self.journal]
        facts = [rf"{key}='?{re.escape(finding[name])}" for key, name in _FACTS.items()]
        matching = [line for line in lines if all(re.search(fact, line, re.IGNORECASE) for fact in facts)]
        return [event[1] for line in matching if (event := re.search(r"Finding (raised|changed|cleared)", line))]

    def usage(self) -> Usage:
        """Measure the agent's process."""
        pid = self.daemon.process.pid
        threads = len(list(Path(f"/proc/{pid}/task").iterdir()))
        with socket.socket(socket.AF_UNIX) as connection:  # site/sitecustomize.py answers.
            connection.settimeout(30)
            connection.connect(f"\0descriptors-{pid}")
            descriptors = int(connection.recv(16))
        return Usage(threads, descriptors, self.daemon.memory())

    async def answers(self) -> None:
        """The agent is alive, and shows its records."""
        await self.daemon.data("GET", "/healthz")
        assert self.daemon.uid in await self.daemon.heads()

    async def writes_records(self) -> None:
        """A record can be made."""
        await self.daemon.data("POST", "/images", {"name": f"image{next(_numbers)}"})

    async def controls_services(self) -> None:
        """A service can be restarted."""
        before = self.systemd.calls.count("RestartUnit")
        await self.daemon.data("POST", "/head/services", {"status": "restart", "services": [SERVICE]})
        assert self.systemd.calls.count("RestartUnit") > before

    async def gives_metrics(self) -> None:
        """A scrape works."""
        async with client(self.daemon.unix) as http, http.get("/metrics") as answer:
            assert answer.status == 200

    async def alerts(self) -> list[dict[str, str]]:
        """Return the alerts that fire if this state lasts."""
        async with client(self.daemon.unix) as http, http.get("/metrics") as answer:
            scraped = Scraped.of(await answer.text())
        firing = await asyncio.to_thread(list_firing, scraped)
        return [one for one in firing if one.get("check") != _NOT_INSTALLED]

    async def metric(self, name: str) -> list[str]:
        """Return the lines of a metric, by the end of its name."""
        async with client(self.daemon.unix) as http, http.get("/metrics") as answer:
            return re.findall(rf"(?m)^\w+_{name}\b(.*)", await answer.text())

    async def lists_files(self) -> None:
        """The search for unused files works."""
        await self.daemon.data("GET", "/head/files/unused")


@dataclass
class Site:
    """Heads with one clock. Their wall clock and their children keep the real time."""

    directory: Path
    stack: AsyncExitStack
    skipped: memoryview[float]
    heads: list[Head] = field(default_factory=list)

    async def start(
        self,
        extra: str = "",
        *,
        number: int = 0,
        python: Path | str = sys.executable,
        program: Sequence[str] = PROGRAM,
        edit: Callable[[str], str] = str,
    ) -> Head:
        """Start a head in `directory / f"head{number}"`. `edit` changes the text that `configure` has written."""
        config = configure(self.directory / f"head{number}", extra, number=number)
        config.write_text(edit(config.read_text()))
        bus = PrivateBus(config.parent)
        bus.start()
        self.stack.callback(bus.stop)
        systemd = FakeSystemd(bus)
        await systemd.connect()
        self.stack.push_async_callback(systemd.close)
        systemd.install(f"{SERVICE}.service", Spec(), "enabled")
        await systemd.ended(systemd.start(f"{SERVICE}.service"))
        environment = {"PYTHONPATH": str(Path(__file__).with_name("site")), "FAULTS_DIRECTORY": str(self.directory)}

        async def run() -> Daemon:
            start = started(config, bus=bus.address, python=python, program=program, **environment)
            daemon = self.stack.enter_context(start)
            assert await asyncio.to_thread(daemon.heard) == {"READY": "1"}, daemon.log
            return daemon

        self.heads.append(head := Head(self, await run(), bus, systemd, run))
        return head

    def set_dns(self, condition: str) -> None:
        """Set what site/sitecustomize.py reads."""
        (self.directory / "dns").write_text(condition)

    @contextlib.contextmanager
    def without(self, head: Head) -> Iterator[None]:
        """Do not wake this head, because it cannot answer."""
        self.heads.remove(head)
        yield
        self.heads.append(head)

    async def hurry[T](self, work: Awaitable[T]) -> T:
        """Skip time until the work ends, as by a timeout of the agent."""
        task = asyncio.ensure_future(work)
        while not task.done():
            await self.skip(STEP)
        return task.result()

    async def skip(self, seconds: float) -> None:
        """Let time pass. After each step, a request wakes the event loop of each of the `heads`."""
        for _ in range(round(seconds / STEP)):
            self.skipped[0] += STEP
            await asyncio.gather(*(_wake(head.daemon) for head in self.heads))


@contextlib.asynccontextmanager
async def slowed(send_signal: Callable[[signal.Signals], None]) -> AsyncIterator[None]:
    """Let a process run only a fifth of the time."""

    async def stutter() -> None:
        while True:
            send_signal(signal.SIGSTOP)
            await asyncio.sleep(0.2)
            send_signal(signal.SIGCONT)
            await asyncio.sleep(0.05)

    task = asyncio.create_task(stutter())
    try:
        yield
    finally:
        task.cancel()
        send_signal(signal.SIGCONT)


async def _wake(daemon: Daemon) -> None:
    reader, writer = await asyncio.open_unix_connection(daemon.unix)
    with contextlib.closing(writer):
        writer.write(b"GET /healthz HTTP/1.0\r\n\r\n")
        await reader.read()


@pytest.fixture
async def site(tmp_path: Path) -> AsyncIterator[Site]:
    """A site without heads."""
    (tmp_path / "skipped").write_bytes(bytes(8))
    (tmp_path / "dns").touch()
    async with AsyncExitStack() as stack:
        shared = stack.enter_context(mmap.mmap(stack.enter_context((tmp_path / "skipped").open("r+b")).fileno(), 0))
        yield Site(tmp_path, stack, stack.enter_context(memoryview(shared).cast("d")))
    for log in sorted(tmp_path.glob("head*/stderr")):
        print(log, log.read_text()[-3000:], sep="\n")  # pytest shows it if the test has failed.
