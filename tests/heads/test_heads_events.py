"""GET /heads/events: the heads, and again when one changes or is heard by others."""

from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from agent.peers.head_status import ClusterView, QuorumState
from tests.base.skipping_loop import without_waiting
from tests.support.web.events import events, next_of
from tests.support.web.http import client, served
from tests.support.web.routes import agent_routes

PATH = "/heads/events"


@without_waiting
async def test_the_event_stream_has_changes_but_not_heartbeats(tmp_path: Path) -> None:
    head: dict[str, Any] = {"state": "up", "last_seen": "1", "heard_by": {"b": 0.1}}
    looks: Iterator[dict[str, Any]] = iter(
        [{}, {"last_seen": "2", "heard_by": {"b": 0.9}}, {"heard_by": {"b": 60.0}}, {"state": "down"}]
    )

    async def heads(*, witnesses: bool = False) -> dict[str, Any]:
        if witnesses:
            return {}
        head.update(next(looks, {}))
        return {"a": dict(head)}

    outlook = ClusterView(QuorumState.ALONE, "local", {})
    routes = agent_routes(heads=SimpleNamespace(all=heads, self_uid="a", cluster_view=lambda: outlook, problem=None))
    async with (
        served(tmp_path / "s", routes),
        client(tmp_path / "s") as http,
        http.get(PATH) as response,
    ):
        stream = events(response)
        output = [(await next_of(stream)).data["data"]["a"] for _ in range(3)]
    assert [(one["state"], one["heard_by"]["b"]) for one in output] == [("up", 0.1), ("up", 60.0), ("down", 60.0)]
