"""What a head without a member gets when another head forwards its request to etcd."""

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from aiohttp.streams import EMPTY_PAYLOAD
from aiohttp.test_utils import make_mocked_request

from agent.cluster.etcd_member.peer_routes import forward_to_etcd
from agent.records.etcd.errors import RetryElsewhere, error_from_response
from tests.support.fakes.memory_store import MemoryStore


@pytest.mark.parametrize(
    ("status", "answer", "is_retried"),
    [
        (500, {"code": 13, "message": "server closed the stream without sending trailers"}, True),
        (500, {"code": 2, "message": "malformed header: missing HTTP content-type"}, True),
        (500, {"code": 15, "message": "etcdserver: corrupt cluster"}, False),
    ],
)
async def test_after_a_failure_of_the_member_the_head_asks_another(status, answer, is_retried):
    body = json.dumps(answer).encode()

    async def parts():
        yield body

    @asynccontextmanager
    async def forward(_path, _body):
        yield status, parts()

    http = make_mocked_request("POST", "/api/v1/database/etcd/v3/kv/txn", payload=EMPTY_PAYLOAD)
    etcd = SimpleNamespace(cluster=SimpleNamespace(forward=forward))
    result = await forward_to_etcd(SimpleNamespace(http=http), etcd, MemoryStore())
    assert (result.status, result.body) == (status, body)
    assert isinstance(error_from_response(result.status, result.body), RetryElsewhere) is is_retried
