"""Sends the request of an endpoint to another head, and returns the data of its answer as their type."""

import asyncio
from typing import Any

import msgspec

from agent.base.api.endpoint import Endpoint
from agent.base.errors import NotFound, Unavailable
from agent.peers.messages import MAX_RESPONSE_BYTES, PeerClient


class UselessAnswer(Unavailable):
    """The head has answered with an error, or in an unknown form. `summary` says which, in a few words."""

    def __init__(self, reason: str, summary: str) -> None:
        super().__init__(reason)
        self.summary = summary


async def ask[Data](
    peers: PeerClient,
    uid: str,
    endpoint: Endpoint[Data, Any, Any],
    body: object = None,
    *,
    timeout: float = 10.0,
    largest: int = MAX_RESPONSE_BYTES,
) -> Data:
    """Return the data of a head's answer. Raises Unavailable, which is a UselessAnswer if the head has answered."""
    try:
        response = await peers.request(uid, endpoint.method, endpoint.path, body, timeout=timeout, largest=largest)
    except NotFound as err:  # It is no member any more.
        raise Unavailable(err.reason) from err
    if response.status >= 300:
        raise UselessAnswer(response.reason, f"it answered with the error {response.code or response.status}")
    try:
        return await asyncio.to_thread(endpoint.decode, response.data)
    except msgspec.ValidationError as err:
        raise UselessAnswer(f"its answer has an unknown form: {err}", "its answer is not valid") from err


def summarize_failure(error: Unavailable) -> str:
    """Return in a few words why `ask` has failed."""
    return error.summary if isinstance(error, UselessAnswer) else "it did not answer"
