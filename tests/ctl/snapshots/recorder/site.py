"""The heads of a recording: real agents with real databases, each with a fake systemd on a real bus."""

import contextlib
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from agent.base.disks.disks import Disks
from agent.base.host.names import ETCD_UNIT
from agent.config import LiveConfig, load
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import JobType
from tests.support.agents.agent_client import AgentClient
from tests.support.agents.cluster_heads import ClusterHead, cluster_heads
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Behaviour, Spec
from tests.support.waiting import eventually

SITE = Path("/srv")
"""A private tmpfs of the recorder."""


class _Units(SystemdUnitManager):
    def __init__(self, disks: Disks, head: SiteHead) -> None:
        super().__init__(disks, PrivateBus(head.directory).address)
        self._etcd = head.etcd

    async def run_job(self, verb: JobType, unit: str, timeout: float, **options: Any) -> str:
        if unit == ETCD_UNIT:
            return await self._etcd.run_job(verb, unit, timeout)
        return await super().run_job(verb, unit, timeout, **options)

    async def clock_is_synchronized(self) -> bool:
        return True


class SiteHead(ClusterHead):
    """A head with a name, services and a boot directory."""

    systemd: FakeSystemd

    def __init__(self, directory: Path, number: int, addresses: Sequence[str]) -> None:
        super().__init__(directory, number, addresses)
        (self.directory / "boot").mkdir()
        differing = "[database]\nbackups = 9\n" if number == 2 else ""
        extend_config(self.config, f"[boot]\ndirectory = {self.directory}/boot\n{differing}")
        mode = replace(self.live.mode, host_name=f"head{number}", absent_parts=frozenset({"static files"}))
        self.live = LiveConfig(load(self.config, {}), mode)

    def make_units(self, disks: Disks) -> SystemdUnitManager:
        return _Units(disks, self)


def extend_config(path: Path, more: str = "") -> None:
    """Let files be unused after a second, and keep a failed service down."""
    text = path.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n")
    path.write_text(f"{text}[services]\nheal_backoff = 10min\n{more}")


@contextlib.asynccontextmanager
async def running_systemd(directory: Path) -> AsyncIterator[FakeSystemd]:
    """A systemd with three services. Its bus is in the directory."""
    directory.mkdir()
    bus = PrivateBus(directory)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    systemd.install("httpd.service", Spec(description="The Apache HTTP Server", reloads=True), "enabled")
    systemd.install("chronyd.service", Spec(description="NTP client/server"), "enabled")
    systemd.install("telegraf.service", Spec(description="Telegraf"))
    try:
        yield systemd
    finally:
        await systemd.close()
        bus.stop()


@contextlib.asynccontextmanager
async def running_heads(count: int) -> AsyncIterator[list[SiteHead]]:
    """Single heads whose enabled services run."""
    async with contextlib.AsyncExitStack() as stack:
        systemds = [await stack.enter_async_context(running_systemd(SITE / f"head{n + 1}")) for n in range(count)]
        heads = await stack.enter_async_context(cluster_heads(SITE, count, SiteHead))
        for head, systemd in zip(heads, systemds, strict=True):
            head.systemd = systemd
            await start_services(head)
        yield heads


async def start_services(agent: AgentClient) -> None:
    """Start the enabled services."""
    body = {"status": "start", "services": ["httpd", "chronyd"]}
    await eventually(lambda: agent.ask("POST", "/head/services", body), lambda answer: answer[0] == 200)


def break_httpd(systemd: FakeSystemd) -> None:
    """Make httpd crash at its next start."""
    systemd.install("httpd.service", Spec(Behaviour.CRASHING, "The Apache HTTP Server"), "enabled")
    systemd.reload()


async def add_unused(agent: AgentClient, *names: str) -> None:
    """Write files into the store, and wait until they are unused."""
    for name in names:
        (agent.store / name).write_bytes(b"\0" * 512 * len(name))
    await eventually(agent.unused, lambda unused: unused >= set(names))


async def wait_for_state(agent: AgentClient, uid: str, *states: str) -> None:
    """Wait until the agent sees a head in one of these states."""
    await eventually(agent.heads, lambda heads: heads[uid]["state"] in states)
