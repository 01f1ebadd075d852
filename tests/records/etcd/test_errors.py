"""etcd's error responses."""

import json

import pytest

from agent.base.errors import AgentError, ContentTooLarge, DependencyFailed, Unavailable
from agent.records.etcd.errors import Compacted, QuotaExceeded, RequestDenied, RetryElsewhere, error_from_response


@pytest.mark.parametrize(
    ("status", "body", "kind"),
    [
        (503, b'{"error":"etcdserver: request timed out","code":14}', RetryElsewhere),
        (
            503,
            b'{"error":"etcdserver: request timed out, possibly due to previous leader failure","code":14}',
            RetryElsewhere,
        ),
        (503, b'{"error":"etcdserver: no leader","code":14}', RetryElsewhere),
        (503, b'{"error":"etcdserver: leader changed","code":14}', RetryElsewhere),
        (500, b'{"error":"etcdserver: leader changed","code":2}', RetryElsewhere),
        (429, b'{"error":"etcdserver: too many requests","code":8}', RetryElsewhere),
        (502, b"<html>Bad Gateway</html>", RetryElsewhere),
        (500, b'{"error":"OK: HTTP status code 200; transport: missing content-type field","code":2}', RetryElsewhere),
        (503, b'{"error":"etcdserver: unhealthy cluster","code":14}', Unavailable),
        (400, b'{"error":"etcdserver: mvcc: required revision has been compacted","code":11}', Compacted),
        (429, b'{"error":"etcdserver: mvcc: database space exceeded","code":8}', QuotaExceeded),
        (429, b'{"error":"trying to send message larger than max (3 vs. 2)","code":8}', ContentTooLarge),
        (400, b'{"error":"etcdserver: request is too large","code":3}', ContentTooLarge),
        (404, b'{"error":"etcdserver: member not found","code":5}', DependencyFailed),
        (403, b'{"error":"etcdserver: permission denied","code":7}', RequestDenied),
        (403, b'{"code":"not-a-known-head","reason":"it was removed"}', RequestDenied),
        (200, b'{"error":{"grpc_code":14,"http_code":503,"message":"transport is closing"}}', RetryElsewhere),
        (404, b"Not Found\n", DependencyFailed),
        (400, b"Client sent an HTTP request to an HTTPS server.\n", DependencyFailed),
    ],
)
def test_error_of_each_response(status: int, body: bytes, kind: type[AgentError]) -> None:
    assert type(error_from_response(status, body)) is kind


def test_an_etcd_before_3_4_is_refused_with_the_needed_version() -> None:
    assert "install etcd 3.4.17 or newer" in error_from_response(404, b"404 page not found\n").reason


HTTP_STATUS = {1: 408, 3: 400, 4: 504, 5: 404, 7: 403, 8: 429, 9: 400, 11: 400, 14: 503, 16: 401}
"""The gateway's status for a gRPC code. The other codes below have 500."""
ERRORS = [
    # The message, its gRPC codes in etcd 3.4 to 3.7, and our error.
    ("etcdserver: rpc not supported for learner", (14, 9), RetryElsewhere),
    ("etcdserver: not capable", (14, 9), RetryElsewhere),
    ("etcdserver: no leader", (14,), RetryElsewhere),
    ("etcdserver: not leader", (9,), RetryElsewhere),
    ("etcdserver: leader changed", (14,), RetryElsewhere),
    ("etcdserver: server stopped", (14,), RetryElsewhere),
    ("etcdserver: request timed out, possibly due to connection lost", (14,), RetryElsewhere),
    ("etcdserver: request timed out, waiting for the applied index took too long", (14,), RetryElsewhere),
    ("etcdserver: request timed out, leader transfer took too long", (2,), RetryElsewhere),
    ("etcdserver: context deadline exceeded", (4,), RetryElsewhere),
    ("etcdserver: request canceled", (1,), RetryElsewhere),
    ("etcdserver: request cancelled", (2,), RetryElsewhere),
    ("etcdserver: watch canceled", (1,), RetryElsewhere),
    ("etcdserver: too many requests", (2, 8), RetryElsewhere),
    ("raft proposal dropped", (2,), RetryElsewhere),
    ("raft: stopped", (2,), RetryElsewhere),
    ("malformed header: missing HTTP content-type", (2,), RetryElsewhere),
    ("server closed the stream without sending trailers", (13,), RetryElsewhere),
    ("words that only a later gRPC has", (2, 13), RetryElsewhere),
    ("mvcc: required revision has been compacted", (2,), Compacted),
    ("etcdserver: unhealthy cluster", (14,), Unavailable),
    ("etcdserver: mvcc: required revision has been compacted", (11,), Compacted),
    ("etcdserver: mvcc: database space exceeded", (8,), QuotaExceeded),
    ("etcdserver: request is too large", (3,), ContentTooLarge),
    ("etcdserver: too many operations in txn request", (3,), ContentTooLarge),
    ("etcdserver: permission denied", (7,), RequestDenied),
    ("etcdserver: invalid auth token", (16,), RequestDenied),
    ("etcdserver: corrupt cluster", (15,), DependencyFailed),
    ("etcdserver: member not found", (5,), DependencyFailed),
    ("etcdserver: Peer URLs already exists", (9,), DependencyFailed),
    ("etcdserver: too many learner members in cluster", (9,), DependencyFailed),
    ("etcdserver: can only promote a learner member which is in sync with leader", (9,), DependencyFailed),
    ("etcdserver: re-configuration failed due to not enough started members", (2, 9), DependencyFailed),
    ("etcdserver: bad leader transferee", (9,), DependencyFailed),
]


@pytest.mark.parametrize(("message", "codes", "kind"), ERRORS)
def test_error_is_the_same_in_every_version(message, codes, kind):
    for code in codes:
        since_3_6 = {"code": code, "message": message}
        in_stream = {"error": {"grpc_code": code, "message": message}}
        for body in ({**since_3_6, "error": message}, in_stream, since_3_6, {"error": since_3_6}):
            assert type(error_from_response(HTTP_STATUS.get(code, 500), json.dumps(body).encode())) is kind


def test_request_to_a_member_that_stops_may_have_been_executed():
    assert error_from_response(500, b'{"code":13,"message":"server closed the stream without sending trailers"}').sent


def test_request_that_a_learner_refuses_was_not_executed():
    assert not error_from_response(400, b'{"code":9,"message":"etcdserver: rpc not supported for learner"}').sent
