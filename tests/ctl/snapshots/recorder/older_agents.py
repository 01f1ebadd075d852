"""The scenario of agents of earlier releases, which today's cw-headctl meets during an upgrade."""

from __future__ import annotations

import asyncio
import json
from typing import Any

from tests.ctl.snapshots.recorder import site
from tests.ctl.snapshots.recorder.proxy import Recorder, forward, recording
from tests.ctl.snapshots.recorder.single_head import DEV
from tests.ctl.snapshots.server import Request
from tests.support.agents.agent_client import AgentClient
from tests.support.agents.daemon import configure, started
from tests.support.agents.local_head import QUICK, uid
from tests.support.booted.packages import previous_tree
from tests.support.keys.ssh import pair
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus

_COMMITS = {"0.2.0": "c16ca8e", "0.3.0": "842a7bb6"}


class _OlderAgent(AgentClient):
    """Does not check the answers against today's schema."""

    async def ask(self, method: str, path: str, body: Any = None) -> tuple[int, dict[str, Any]]:
        content = b"" if body is None else json.dumps(body).encode()
        answer = await asyncio.to_thread(forward, self.unix, Request(method, f"/api/v1{path}", {}, content, path))
        return answer.status, answer.envelope


async def record_all() -> None:
    """Record a situation for each release."""
    for version, commit in _COMMITS.items():
        directory = site.SITE / version
        async with site.running_systemd(directory) as systemd:
            (directory / "state").mkdir(mode=0o700)
            (directory / "tree").mkdir()
            tree = previous_tree(directory / "tree", commit)
            config = configure(directory, QUICK, number=1)
            site.extend_config(config)
            bus = PrivateBus(directory).address
            with started(config, bus=bus, program=("-P", "-m", "agent"), PYTHONPATH=str(tree)) as daemon:
                await asyncio.to_thread(daemon.heard)
                agent = _OlderAgent(config)
                with recording(f"agent-{version}", agent) as record:
                    await _use_agent(record, agent, systemd)


async def _use_agent(record: Recorder, agent: AgentClient, systemd: FakeSystemd) -> None:
    await site.start_services(agent)
    await record("services restart 'h*' --settle 0", "services restart httpd --all-heads --rolling --settle 0 --yes")
    site.break_httpd(systemd)
    await record("services restart httpd", "services", "services status httpd")
    await record("services watch", interrupted=True)
    (agent.store / "base.img").write_text("hsqs base")
    await agent.data("POST", "/images", {"name": "base", "content": {"filename": "base.img"}})
    await record("images add compute compute.img", columns=400)
    await record("images", "images show base", "ca show", "token ls")
    await site.add_unused(agent, "old.iso", "rescue.iso")
    await record("files", "files references", "files missing", "files usage")
    await record("files rm --force", "files restore old.iso", typed="y")
    await record("files empty-trash", typed="empty")
    await record("database backup", "database backups", "database clean --dry-run")
    backup = (await agent.data("GET", "/database/backups"))[0]["name"]
    await record(f"database restore {backup} --yes")
    for number in (2, 3):
        head = {"uid": uid(number), "ssh_public": pair("ed25519", number).public, "description": f"head{number}"}
        await agent.data("POST", "/heads", head)
    await record("heads evict head3 --yes")
    await site.wait_for_state(agent, uid(2), "down", "unknown")
    await record("status", "heads", "heads show", "heads down", "heads ok-to-stop")
    await record("doctor", files=DEV)
    await record("heads evict --down --force", typed="y")
