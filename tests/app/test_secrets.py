"""The repr of an object does not show its secrets."""

from datetime import UTC, datetime

import pytest

from agent.cluster.join.client import JoinParameters
from agent.cluster.state.directories import JoinAttempt, Membership
from agent.cluster.wire import JoinBody
from agent.web.request.token_claims import Claims, IssuedToken

ATTEMPT = JoinAttempt("hush", {}, {}, "c")


@pytest.mark.parametrize(
    "holder",
    [
        JoinParameters("https://192.0.2.1", "hush", "ab"),
        JoinBody("https://192.0.2.1", "hush", "ab"),
        ATTEMPT,
        Membership(join=ATTEMPT),
        IssuedToken("hush", Claims("i", "s", frozenset(), datetime(2030, 5, 1, tzinfo=UTC))),
    ],
    ids=lambda holder: type(holder).__name__,
)
def test_a_secret_is_not_printed_with_its_holder(holder: object) -> None:
    assert "hush" not in repr(holder)
