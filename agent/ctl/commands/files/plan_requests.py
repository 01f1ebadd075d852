"""Sends a confirmed plan to the agent, which then removes nothing that the operator has not seen."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from typing import Any

from agent.base.endpoint import Data, Endpoint, Meta
from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import after_changes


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
