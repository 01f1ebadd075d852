"""The client of the JSON gateway, with a real etcd."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from agent.base.errors import ContentTooLarge, DependencyFailed, Unavailable
from agent.records.etcd.client import DENIAL_TTL, EtcdClient
from agent.records.etcd.errors import Compacted, NoQuorum
from agent.records.etcd.messages import EtcdResponse, RangeResponse, put_op
from tests.support.etcd.members import Etcd, one_etcd
from tests.support.etcd.relay import relaying

__all__ = ["one_etcd"]

NOBODY = "http://127.0.0.1:1"


@asynccontextmanager
async def client_of(cluster: Etcd, *urls: str, cluster_id: int | None = None) -> AsyncIterator[EtcdClient]:
    client = cluster.client(urls or None, cluster_id)
    try:
        yield client
    finally:
        await client.close()


async def test_another_member_is_asked_if_one_does_not_answer(one_etcd: Etcd) -> None:
    async with client_of(one_etcd, NOBODY, *one_etcd.urls) as client:
        await client.range(b"a")
        assert client.endpoints.best == one_etcd.urls[0]


async def test_a_member_that_denies_access_is_asked_once_a_second(one_etcd: Etcd) -> None:
    async with relaying(one_etcd.urls[0]) as relay, client_of(one_etcd, relay.url) as client:
        relay.denying = True
        with pytest.raises(NoQuorum, match="no record of this head"):
            await client.call("kv/range", {"key": b"a"}, RangeResponse, deadline=DENIAL_TTL / 2)
        assert relay.denied == 1
        relay.denying = False
        await client.range(b"a")


async def test_a_redirect_is_not_followed(one_etcd: Etcd) -> None:
    """A hostile head could send the requests of other heads to any server."""

    async def redirect(request: web.BaseRequest) -> web.Response:
        return web.Response(status=307, headers={"Location": one_etcd.urls[0] + request.path})

    async with RawTestServer(redirect) as hostile, client_of(one_etcd, str(hostile.make_url(""))) as client:
        with pytest.raises(DependencyFailed, match="307"):
            await client.range(b"a")


async def test_no_quorum_names_the_reason_and_the_next_command(one_etcd: Etcd) -> None:
    async with client_of(one_etcd, NOBODY) as client:
        with pytest.raises(NoQuorum, match=r"connection is refused.*cw-headctl doctor") as refused:
            await client.call("kv/range", {"key": b"a"}, RangeResponse, deadline=0.2)
        assert refused.value.code == "no-quorum"


async def test_an_etcd_of_another_cluster_is_refused(one_etcd: Etcd) -> None:
    async with client_of(one_etcd, cluster_id=7) as client:
        with pytest.raises(Unavailable, match="belongs to another cluster"):
            await client.call("kv/range", {"key": b"a"}, RangeResponse, deadline=0.1)


async def test_errors_of_a_real_etcd(one_etcd: Etcd) -> None:
    async with client_of(one_etcd) as client:
        for n in range(3):
            await client.txn([], [put_op(b"a", b"%d" % n)])
        newest = (await client.range(b"a")).header.revision
        await client.call("kv/compaction", {"revision": str(newest)}, EtcdResponse)
        with pytest.raises(Compacted):
            await client.range(b"a", revision=newest - 1)
        with pytest.raises(ContentTooLarge):
            await client.txn([], [put_op(b"a", b"x" * 2**21)])
        with pytest.raises(DependencyFailed):
            await client.change_members(one_etcd.urls[0], "promote", ID="7")
