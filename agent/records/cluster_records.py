"""The records that describe a cluster, and those that a head keeps when it continues alone."""

from collections.abc import Sequence
from typing import Any

from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import RecordStore

CLUSTER_KINDS = (Kind.CLUSTER, Kind.HEAD, Kind.TOKEN)
"""The kinds of records that describe a cluster."""
CLUSTER_RECORD_UID = "cluster"
"""The uid of the only record of kind `cluster`. It has the cluster's id."""

_CLUSTER_ONLY_FIELDS = ("peer_url", "evicted", "witness")
"""Fields of a head's record that have no meaning for a single head."""


def select_standalone_records(records: Sequence[Record], self_uid: str, cluster: dict[str, Any]) -> list[Record]:
    """Return the records that a head keeps alone: its own, the objects, and their releases.

    `cluster` is the body of the new cluster's record. That record and this head's get a revision of at least 1,
    because a compare-and-set treats 0 as missing. The records from a join have the revision 0.
    """
    kept = [Record(Kind.CLUSTER, CLUSTER_RECORD_UID, 1, cluster)]
    for record in records:
        if record.kind in (*OBJECT_KINDS, Kind.RELEASE):
            kept.append(record)
        elif (record.kind, record.uid) == (Kind.HEAD, self_uid):
            body = {name: value for name, value in record.body.items() if name not in _CLUSTER_ONLY_FIELDS}
            kept.append(Record(record.kind, record.uid, max(record.revision, 1), body))
    return kept


async def read_all_records(store: RecordStore) -> list[Record]:
    """Return all records. Raises Unavailable."""
    return [record for kind in Kind for record in await store.list_records(kind)]
