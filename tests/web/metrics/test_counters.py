"""Requests are counted by what the table knows; what a stranger makes up cannot make the counters grow without end."""

from types import SimpleNamespace
from typing import cast

import pytest
from aiohttp import web

from agent.base.errors import Forbidden, NotFound, Unauthorized
from agent.web.metrics.counters import DURATION_BUCKETS, NO_ROUTE, HttpMetrics


def request(method: str = "GET", received: int = 0) -> web.BaseRequest:
    content = SimpleNamespace(total_bytes=received)
    return cast("web.BaseRequest", SimpleNamespace(method=method, content=content))


def counted(traffic: HttpMetrics) -> dict[tuple[str, str, int], int]:
    """How often each route answered each method with each status."""
    return {
        (*key, status): times
        for key, answered in traffic.by_route.items()
        for status, times in answered.status_counts.items()
    }


@pytest.fixture
def traffic() -> HttpMetrics:
    return HttpMetrics()


def test_responses_are_counted_and_timed_by_route(traffic: HttpMetrics) -> None:
    traffic.observe("/head/{uid}", request(), web.Response(body=b"12345"), 0.003)
    traffic.observe("/head/{uid}", request(received=7), web.Response(status=404), 100.0)
    assert counted(traffic) == {("/head/{uid}", "GET", 200): 1, ("/head/{uid}", "GET", 404): 1}
    assert traffic.by_route["/head/{uid}", "GET"].durations.counts == [0, 1] + [0] * (len(DURATION_BUCKETS) - 2) + [1]
    assert (traffic.received_bytes, traffic.sent_bytes) == (7, 5)


def test_a_head_response_has_no_sent_bytes(traffic: HttpMetrics) -> None:
    traffic.observe("/heads", request("HEAD"), web.Response(body=b"12345"), 0.0)
    assert traffic.sent_bytes == 0


def test_a_stream_is_counted_and_not_timed(traffic: HttpMetrics) -> None:
    traffic.observe("/head/heartbeat", request(), web.StreamResponse(status=101), 3600.0)
    assert counted(traffic) == {("/head/heartbeat", "GET", 101): 1}
    assert not any(traffic.by_route["/head/heartbeat", "GET"].durations.counts)


def test_unknown_methods_and_paths_share_one_label(traffic: HttpMetrics) -> None:
    for number in range(1000):
        traffic.observe(None, request(f"M{number}"), web.Response(status=404), 0.0)
    traffic.observe(None, request("POST"), web.Response(status=404), 0.0)
    assert counted(traffic) == {(NO_ROUTE, "other", 404): 1000, (NO_ROUTE, "POST", 404): 1}


def test_denials_are_counted_by_code(traffic: HttpMetrics) -> None:
    for failed in (Forbidden("no", code="removed"), Unauthorized("who?"), NotFound("nothing")):
        traffic.observe("/heads", request(), web.Response(status=403), 0.0, failed)
    assert traffic.denials == {"removed": 1, "unauthenticated": 1}


def test_the_number_of_denial_codes_is_limited(traffic: HttpMetrics) -> None:
    for number in range(1000):
        traffic.observe("/heads", request(), web.Response(status=403), 0.0, Forbidden("no", code=f"c{number}"))
    assert len(traffic.denials) < 100
    assert sum(traffic.denials.values()) == 1000
