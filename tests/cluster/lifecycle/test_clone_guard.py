"""A copy of a head that notices the original late writes nothing to that head's record."""

from pathlib import Path
from types import SimpleNamespace
from typing import override

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.cluster.lifecycle.clone_guard import CloneGuard
from agent.peers.head_registry import HeadRegistry
from agent.tls.cluster_members import Head
from tests.cluster.memory_member import HEADS, MemoryMember
from tests.support.agents.local_head import LocalHead
from tests.support.fakes.cluster_members import ME, members
from tests.support.machine.disks import DISKS


class GuardOfCopy(CloneGuard):
    """The original answers."""

    @override
    async def check(self) -> None:
        raise Conflict("another machine runs as this head", code="copy")


async def test_a_copy_restarts_instead_of_changing_the_record(tmp_path: Path) -> None:
    member = MemoryMember(tmp_path)
    await member.load(ME)
    guard = GuardOfCopy(member, lambda: None, lambda: member.registry.members)
    guard.watch()
    registry = HeadRegistry(member.store, ME, member.clock, shared=True, check_write=guard.check_write)
    with pytest.raises(Unavailable, match="another machine"):
        await registry.set_peer_url("https://192.0.2.77:52392")
    await registry.load()
    assert (registry.members.heads[ME], member.restarts) == (HEADS[ME], 1)


async def test_a_machine_is_a_copy_if_another_agent_answers_as_its_head(tmp_path: Path) -> None:
    async with LocalHead(tmp_path, 2).running() as original:
        runtime = SimpleNamespace(live=original.live, disks=DISKS, clock=original.clock, run_id="another run")
        identity = original.identity
        record = Head("key", url=identity.url, ca_pem=identity.ca_pem, addresses=(original.address,))
        guard = CloneGuard(runtime, lambda: identity, lambda: members({identity.uid: record}))
        with pytest.raises(Conflict, match="seems to be a copy"):  # noqa: PT012
            for _ in range(10):  # A check passes if the answer is late.
                await guard.check()


async def test_writes_are_not_checked_until_the_guard_watches(tmp_path: Path) -> None:
    member = MemoryMember(tmp_path)
    await GuardOfCopy(member, lambda: None, lambda: member.registry.members).check_write()
    assert member.restarts == 0
