"""What a head without a member gets when another head forwards its request to etcd."""

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from aiohttp.streams import EMPTY_PAYLOAD
from aiohttp.test_utils import make_mocked_request

from agent.cluster.etcd_member.peer_routes import forward_to_etcd
from tests.support.fakes.memory_store import MemoryStore


@pytest.mark.parametrize(
    ("status", "answer", "forwarded_status"),
    [
        (500, {"code": 13, "message": "server closed the stream without sending trailers"}, 503),
        (500, {"code": 2, "message": "malformed header: missing HTTP content-type"}, 503),
        (500, {"code": 15, "message": "etcdserver: corrupt cluster"}, 500),
        (200, {"succeeded": True}, 200),
    ],
)
async def test_a_failure_of_the_member_has_a_status_that_every_release_retries(status, answer, forwarded_status):
    body = json.dumps(answer).encode()

    async def parts():
        yield body

    @asynccontextmanager
    async def forward(_path, _body):
        yield status, parts()

    http = make_mocked_request("POST", "/api/v1/database/etcd/v3/kv/txn", payload=EMPTY_PAYLOAD)
    etcd = SimpleNamespace(cluster=SimpleNamespace(forward=forward))
    result = await forward_to_etcd(SimpleNamespace(http=http), etcd, MemoryStore())
    assert (result.status, result.body) == (forwarded_status, body)
