"""Which heads count as the other side of a split cluster."""

from datetime import timedelta

import pytest

from agent.base.errors import Unavailable
from agent.heads.split_clusters import LOST_HEADS_TTL, find_split_heads, standalone_cluster
from agent.peers.messages import PeerResponse
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.tls.cluster_members import Head
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import CLUSTER, OTHER, members
from tests.support.fakes.memory_store import MemoryStore

NOW = StillClock().now()
NEW = "n" * 32
HEAD = Head("key", url="https://192.0.2.3:52390", ca_pem="its CA")


class Peer:
    """A fake of `PinnedCaClient`. The head runs in `cluster`, or is switched off."""

    def __init__(self, cluster: str | None) -> None:
        self._cluster = cluster

    async def request(self, *_: object, **__: object) -> PeerResponse:
        if self._cluster is None:
            raise Unavailable("no answer")
        return PeerResponse(200, {"data": {"cluster": self._cluster}})


@pytest.mark.parametrize(
    ("head", "cluster", "split"),
    [(HEAD, NEW, [OTHER]), (HEAD, CLUSTER, []), (HEAD, None, []), (Head("key", url=HEAD.url), NEW, [])],
)
async def test_a_head_that_is_down_has_split_if_it_proves_to_run_in_another_cluster(head, cluster, split):
    assert await find_split_heads(MemoryStore(), Peer(cluster), members({OTHER: head}), [OTHER], NOW) == (split, [])


@pytest.mark.parametrize(
    ("cluster", "age", "heads", "split"),
    [
        (CLUSTER, timedelta(), {}, [OTHER]),
        ("o" * 32, timedelta(), {}, []),
        (CLUSTER, LOST_HEADS_TTL, {}, []),
        (CLUSTER, timedelta(), {OTHER: HEAD}, []),
    ],
)
async def test_a_lost_head_has_split_if_it_runs_in_the_former_cluster(cluster, age, heads, split):
    store = MemoryStore()
    record = standalone_cluster(NEW, members({OTHER: HEAD}), NOW - age, [OTHER])
    await store.commit(Put(Kind.CLUSTER, CLUSTER_RECORD_UID, record))
    assert await find_split_heads(store, Peer(cluster), members(heads), [], NOW) == ([], split)
