"""What the routes of the membership refuse before they ask another head or etcd."""

from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.peer_routes import forward_to_etcd
from tests.support.fakes.memory_store import MemoryStore
from tests.support.web.http import client, served
from tests.support.web.routes import ROUTES


@pytest.mark.parametrize("url", ["http://192.0.2.9:52390", "https://root:secret@192.0.2.9:52390"])
async def test_a_join_needs_an_https_url_without_a_password(tmp_path: Path, url: str) -> None:
    routes = [route for route in ROUTES if route.path == "/head/join"]
    async with served(tmp_path / "s", routes), client(tmp_path / "s") as http:
        response = await http.post("/head/join", json={"url": url, "token": "a token", "ca_sha256": "0" * 64})
        assert response.status == 422
        assert (await response.json())["reason"].startswith("url")


@pytest.mark.parametrize(("etcd", "staleness"), [(None, None), (SimpleNamespace(), 60.0)])
async def test_only_a_head_with_a_quorum_forwards_requests_to_its_member(etcd: object, staleness: float | None) -> None:
    with pytest.raises(Unavailable) as refused:
        await forward_to_etcd(None, etcd, MemoryStore(staleness=staleness))
    assert refused.value.code == "no-member"
