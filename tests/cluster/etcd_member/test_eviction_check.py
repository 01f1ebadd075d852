"""A head without a quorum learns of its eviction at once, although it does not ask fourteen heads in every pass."""

from types import SimpleNamespace

import pytest
from msgspec import to_builtins

from agent.cluster.etcd_member.eviction_check import FULL_ROUND_INTERVAL, SAMPLE_SIZE, EvictionCheck
from agent.peers.messages import PeerResponse
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.cluster.memory_member import HEADS, MemoryMember
from tests.support.fakes.cluster_members import CLUSTER, ME, PEER

OTHERS = {f"{number:032}" for number in range(1, 15)}


class Member(MemoryMember):
    async def start(self):
        await self.store.commit(*(Put(Kind.HEAD, uid, to_builtins(HEADS[PEER])) for uid in OTHERS))
        await self.load(ME)
        self.store.staleness = 60.0
        self.listing = set(OTHERS)
        self.check = EvictionCheck(self.registry, self.store, SimpleNamespace(ask_all=self._ask_all), self.clock)
        self.clock.move(60)

    async def _ask_all(self, uids, _heads):
        self.asked += uids
        info = {"store": "etcd", "version": "0.13.0", "ca_pem": "", "cluster": CLUSTER}
        reports = {uid: {"is_listed": uid in self.listing, "has_quorum": True} for uid in uids}
        return {uid: PeerResponse(200, {"data": {**info, "uid": uid, "membership": reports[uid]}}) for uid in uids}

    async def run_pass(self):
        """Returns the heads that it has asked."""
        self.asked = []
        await self.check.ask_if_in_doubt()
        return set(self.asked)


@pytest.fixture
async def member(tmp_path):
    member = Member(tmp_path)
    await member.start()
    assert await member.run_pass() == OTHERS
    return member


async def test_later_passes_ask_a_few_heads_in_turn(member):
    samples = [await member.run_pass() for _ in range(5)]
    assert set(map(len, samples)) == {SAMPLE_SIZE}
    assert set().union(*samples) == OTHERS
    member.clock.move(FULL_ROUND_INTERVAL)
    assert await member.run_pass() == OTHERS


async def test_the_next_pass_notices_an_eviction(member):
    member.listing = set()
    await member.run_pass()
    assert member.check.is_shut_out


async def test_a_sample_alone_shuts_no_head_out(member):
    member.listing = {max(OTHERS)}
    for _ in range(5):
        assert await member.run_pass() == OTHERS
        assert not member.check.is_shut_out
