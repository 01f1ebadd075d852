"""The messages of etcd's v3 JSON gateway.

The gateway sends 64-bit numbers as strings and bytes as base64, and leaves out fields that have their default.
https://etcd.io/docs/v3.4/dev-guide/api_grpc_gateway
"""

from typing import Any

from msgspec import Struct, field

RequestBody = dict[str, Any]


class ResponseHeader(Struct, frozen=True):
    """The member that answered, and its revision."""

    cluster_id: int = 0
    member_id: int = 0
    revision: int = 0


class EtcdResponse(Struct, frozen=True):
    """The part that all responses share. Some maintenance calls leave out the header."""

    header: ResponseHeader = ResponseHeader()


class KeyValue(Struct, frozen=True):
    """A key, its value, and the revision of its last change."""

    key: bytes = b""
    value: bytes = b""
    mod_revision: int = 0


class RangeResponse(EtcdResponse, frozen=True):
    """The keys of a range. `more`: the limit left some out."""

    kvs: tuple[KeyValue, ...] = ()
    more: bool = False
    count: int = 0


class ResponseOp(Struct, frozen=True):
    """The response to one operation of a transaction. We only read those of range operations."""

    response_range: RangeResponse = RangeResponse()


class TxnResponse(EtcdResponse, frozen=True):
    """`succeeded`: the compares held. `responses`: one for each operation."""

    succeeded: bool = False
    responses: tuple[ResponseOp, ...] = ()


class WatchEvent(Struct, frozen=True):
    """A change of one key."""

    kv: KeyValue
    type: str = "PUT"


class WatchResponse(EtcdResponse, frozen=True):
    """A message of a watch. After `canceled` no other message follows, but the connection stays open."""

    canceled: bool = False
    compact_revision: int = 0
    events: tuple[WatchEvent, ...] = ()


class WatchLine(Struct, frozen=True):
    """One line of a watch's stream. It has no result if the watch failed."""

    result: WatchResponse | None = None


class ListedMember(
    Struct,
    frozen=True,
    rename={"id": "ID", "peer_urls": "peerURLs", "client_urls": "clientURLs", "learner": "isLearner"},
):
    """A member. Until it starts for the first time it has no name and no client URLs."""

    id: int = 0
    name: str = ""
    peer_urls: tuple[str, ...] = ()
    client_urls: tuple[str, ...] = ()
    learner: bool = False


class MembersResponse(EtcdResponse, frozen=True):
    """All members."""

    members: tuple[ListedMember, ...] = ()


class StatusResponse(
    EtcdResponse,
    frozen=True,
    rename={
        "size": "dbSize",
        "in_use": "dbSizeInUse",
        "raft_index": "raftIndex",
        "applied_index": "raftAppliedIndex",
        "learner": "isLearner",
    },
):
    """The state of one member. Sizes are in bytes. `leader` is a member's id, or 0 if the member knows no leader."""

    size: int = 0
    in_use: int = 0
    leader: int = 0
    version: str = ""
    raft_index: int = 0
    """The last entry of the log that the member knows to be committed."""
    learner: bool = False
    applied_index: int = 0


class Alarm(Struct, frozen=True, rename={"member": "memberID"}):
    """An alarm of one member, for example NOSPACE."""

    member: int = 0
    alarm: str = "NONE"


class AlarmsResponse(EtcdResponse, frozen=True):
    """All alarms."""

    alarms: tuple[Alarm, ...] = ()


class VersionResponse(Struct, frozen=True):
    """GET /version. `cluster` is the version that all members support."""

    cluster: str = field(default="", name="etcdcluster")


def prefix_end(prefix: bytes) -> bytes:
    """Return the end of the range of all keys with this prefix."""
    stem = prefix.rstrip(b"\xff")
    return stem[:-1] + bytes((stem[-1] + 1,)) if stem else b"\0"


def range_request(
    key: bytes, end: bytes | None = None, *, revision: int = 0, limit: int = 0, **more: Any
) -> RequestBody:
    """Build a range request for one key, or for the keys from `key` up to but not including `end`."""
    body: RequestBody = {"key": key, **more}
    if end is not None:
        body["range_end"] = end
    if revision:
        body["revision"] = str(revision)
    if limit:
        body["limit"] = str(limit)
    return body


def compare_value(key: bytes, value: bytes) -> RequestBody:
    """Compare: the key has this value."""
    return {"key": key, "target": "VALUE", "result": "EQUAL", "value": value}


def compare_mod_revision(key: bytes, revision: int) -> RequestBody:
    """Compare: the last change of the key was at `revision`. 0: the key does not exist."""
    return {"key": key, "target": "MOD", "result": "EQUAL", "mod_revision": str(revision)}


def compare_range_unchanged(begin: bytes, end: bytes, since: int) -> RequestBody:
    """Compare: no key of the range was written after revision `since`."""
    mod = {"target": "MOD", "result": "LESS", "mod_revision": str(since + 1)}
    return {"key": begin, "range_end": end, **mod}


def put_op(key: bytes, value: bytes) -> RequestBody:
    """Operation: write a key."""
    return {"request_put": {"key": key, "value": value}}


def delete_op(key: bytes, end: bytes | None = None) -> RequestBody:
    """Operation: delete a key or a range."""
    return {"request_delete_range": range_request(key, end)}


def range_op(key: bytes) -> RequestBody:
    """Operation: read a key."""
    return {"request_range": range_request(key)}
