"""Makes the requests for a confirmed plan. The agent then removes nothing that the operator has not seen."""

import json
from collections.abc import Iterator, Sequence
from typing import Any

from agent.ctl.client.api import ApiResponse


def split_plan(shown: ApiResponse[Any, Any], keys: Sequence[str]) -> Iterator[Any]:
    """Yield the fields `keys` of the items that were shown, in as many request bodies as they need."""
    items = [{key: item[key] for key in keys} for item in shown.raw_data]
    return _split(items, shown.raw_meta["max_plan_bytes"])


def _split(items: Sequence[object], limit: int) -> Iterator[object]:
    """Halve the items until each body has at most `limit` bytes."""
    body = {"plan": items}
    if len(items) == 1 or len(json.dumps(body)) <= limit:
        yield body
        return
    middle = len(items) // 2
    yield from _split(items[:middle], limit)
    yield from _split(items[middle:], limit)
