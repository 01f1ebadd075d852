"""What a site has set in a head's record survives each change of its membership."""

import pytest
from msgspec import convert, to_builtins
from msgspec.structs import replace

from agent.cluster.join.client import make_join_request
from agent.cluster.join.protocol import JoinRequest
from agent.peers.head_record import HEADS
from agent.peers.head_registry import _OWN_FIELDS, HeadRegistry
from agent.records.cluster_records import read_all_records, select_standalone_records
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.cluster.join.test_join import OWN, Cluster
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import PEER
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.keys.pki import authority

SET_BY_SITE = {"description": "rack 7", "ca_pem": OWN.ca_pem + authority("site").pem}
HEAD = replace(OWN, description="head7", host_name="head7")


async def start(store, head=HEAD):
    registry = HeadRegistry(store, PEER, StillClock())
    await registry.publish_own_head(head)
    return registry


async def join(registry, head=HEAD):
    """Returns the records of the cluster, after the head has started there."""
    cluster = await Cluster().start()
    await registry.load()
    request = make_join_request(registry.own_head_for_join, PEER, cluster.clock.now(), witness=False)
    await cluster.join_server.add_head(convert(to_builtins(request), JoinRequest), None)
    await start(cluster.store, head)
    return cluster.store


async def continue_alone(store):
    """As after a leave or a recovery."""
    alone = InterleavedStore()
    for record in select_standalone_records(await read_all_records(store), PEER, {"id": "new"}):
        await alone.commit(Put(record.kind, record.uid, record.body))
    await start(alone)
    return alone


def test_each_field_is_written_by_the_head_itself_or_has_a_value_here():
    assert set(HEADS.fields) <= {*_OWN_FIELDS, *SET_BY_SITE}


@pytest.mark.parametrize("more", [{}, {"description": ""}, {"evicted": True}], ids=str)
async def test_the_fields_survive_a_join_and_the_way_back(more):
    store = InterleavedStore()
    registry = await start(store)
    await store.update(Kind.HEAD, PEER, **SET_BY_SITE | more)
    shared = await join(registry)
    for records in shared, await continue_alone(shared):
        body = await records.body(Kind.HEAD, PEER)
        assert {name: body.get(name, "") for name in SET_BY_SITE} == {
            name: more.get(name, value) for name, value in SET_BY_SITE.items()
        }


async def test_a_description_that_nobody_has_set_still_follows_the_host_name():
    shared = await join(await start(InterleavedStore()))
    await start(shared, replace(HEAD, description="head8", host_name="head8"))
    assert (await shared.body(Kind.HEAD, PEER))["description"] == "head8"
