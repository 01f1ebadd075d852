"""The errors of the etcd adapter, and how etcd's error responses become these."""

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import AgentError, ContentTooLarge, DependencyFailed, Unavailable


class NoQuorum(Unavailable):
    """No member answered that belongs to a majority."""

    default_code = "no-quorum"


class Compacted(Unavailable):
    """etcd no longer has the requested revision."""


class QuotaExceeded(Unavailable):
    """etcd has reached its quota. It accepts no writes until the database is cleaned."""

    default_code = "no-space"


class RetryElsewhere(Unavailable):
    """One member failed. Another one may answer. `sent`: the failed member may have executed the request."""

    def __init__(self, reason: str, *, sent: bool) -> None:
        super().__init__(reason)
        self.sent = sent


class RequestDenied(RetryElsewhere):
    """The member denies this head access. An agent that forwards to it does so if it has no record of this head."""


class _ErrorBody(msgspec.Struct):
    """An error of the gateway (flat for calls, nested for streams), or of another head's agent."""

    error: str | dict[str, object] = ""
    message: str = ""
    reason: str = ""
    code: int | str = 0


_RETRYABLE_CODES = (1, 4, 14)
"""gRPC's Canceled, DeadlineExceeded and Unavailable (https://grpc.github.io/grpc/core/md_doc_statuscodes.html)."""

# etcd keeps its messages from version to version, but not their codes (api/v3rpc/rpctypes/error.go). Errors that it
# does not translate, such as those of raft, have the code Unknown.
_NOT_EXECUTED_MESSAGES = ("not supported for learner", "not capable")
"""A member refuses with these before it looks at the request: Unavailable until 3.5, FailedPrecondition since 3.6."""
_RETRYABLE_MESSAGES = (
    "no leader",
    "request timed out",
    "leader changed",
    "not leader",
    "stopped",
    "context deadline exceeded",
    "context canceled",
    "request cancelled",
    "connection",
    "too many requests",
)


def parse_error(body: bytes) -> tuple[str, int]:
    """Return the message and the gRPC code of an error response. Plain text has the code 0."""
    try:
        refusal = msgspec.json.decode(body, type=_ErrorBody, strict=False)
    except JSON_ERRORS:
        return body[:200].decode(errors="replace").strip(), 0
    if isinstance(refusal.error, dict):
        code = refusal.error.get("grpc_code", refusal.error.get("code", 0))
        return str(refusal.error.get("message", "")), code if isinstance(code, int) else 0
    code = refusal.code if isinstance(refusal.code, int) else 0
    return refusal.error or refusal.message or refusal.reason, code


def _is_member_failure(status: int, body: bytes) -> bool:
    """Return whether an internal error comes from a layer below etcd, and so says nothing about the request.

    gRPC fails like this while a member stops, in other words in each version. So does raft while the leader changes.
    """
    return status == 500 and not parse_error(body)[0].startswith(("etcdserver: ", "mvcc: "))


def error_from_response(status: int, body: bytes) -> AgentError:
    """Return the error for a response whose HTTP status is not 200."""
    message, code = parse_error(body)
    short = message.removeprefix("etcdserver: ").removeprefix("mvcc: ") or str(status)
    if "unhealthy cluster" in message:
        return Unavailable("etcd changes no members while one of them does not answer", code="unhealthy")
    if status in (401, 403):
        return RequestDenied(f"etcd refuses this head: {short}", sent=False)
    if any(part in message for part in _NOT_EXECUTED_MESSAGES):
        return RetryElsewhere(f"etcd answers: {short}", sent=False)
    is_retryable = code in _RETRYABLE_CODES or any(part in message for part in _RETRYABLE_MESSAGES)
    if is_retryable or status in (502, 503, 504) or _is_member_failure(status, body):
        return RetryElsewhere(f"etcd answers: {short}", sent=True)
    if "compacted" in message:
        return Compacted(f"etcd no longer has that revision: {short}")
    if "space exceeded" in message:
        return QuotaExceeded("etcd has reached its quota and refuses writes: clean the database")
    if "too large" in message or "larger than max" in message:
        return ContentTooLarge("the request is too large for etcd")
    if "too many operations" in message:
        return ContentTooLarge("the change has too many records for etcd: raise its --max-txn-ops")
    if code == 0 and status == 404:
        return DependencyFailed("this etcd has no v3 API: install etcd 3.4.17 or newer", code="etcd")
    return DependencyFailed(f"etcd refuses the request: {short}", code="etcd")
