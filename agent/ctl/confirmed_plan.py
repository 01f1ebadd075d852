"""Sends a confirmed plan to the agent, which then removes nothing that the operator has not seen."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Any

from agent.base.endpoint import Data, Endpoint, Meta
from agent.ctl.agent_client import AgentEndpoint, ApiResponse, request
from agent.ctl.result import after_changes


def accepts_plan(shown: ApiResponse[Any, Any]) -> bool:
    """Return whether the agent that has shown this plan takes it back. One of 0.3.0 does not."""
    return "max_plan_bytes" in shown.raw_meta


def send_plan(
    agent: AgentEndpoint,
    endpoint: Endpoint[Data, Any, Meta],
    shown: ApiResponse[Any, Any],
    keys: Sequence[str],
    *,
    doing: str,
) -> list[ApiResponse[Data, Meta]]:
    """Post the fields `keys` of the items that were shown, in as many requests as they need. Raises CliError."""
    items = [{key: item[key] for key in keys} for item in shown.raw_data]
    replies: list[ApiResponse[Data, Meta]] = []
    for part in _split(items, shown.raw_meta["max_plan_bytes"]):
        with after_changes(any(reply.raw_data for reply in replies)):
            replies.append(request(agent, endpoint, {"plan": part}, doing=doing))
    return replies


def _split(items: Sequence[object], limit: int) -> Iterator[Sequence[object]]:
    """Halve the items until the body of each part has at most `limit` bytes."""
    if len(items) == 1 or len(json.dumps({"plan": items})) <= limit:
        yield items
    else:
        yield from _split(items[: len(items) // 2], limit)
        yield from _split(items[len(items) // 2 :], limit)
