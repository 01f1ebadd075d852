"""The clusters on SQLite of the first release. Its heads shared the list of heads, and each kept its own objects.

Such heads are now *apart*: each has objects that the others do not know, so no file is known to be unused. The
cluster's record lists them. A head leaves that list when it has joined and added its objects, or when it is evicted.
"""

from agent.base.text.advice import Message, ctl
from agent.records.cluster_records import CLUSTER_RECORD_UID
from agent.records.record import Kind
from agent.records.record_store import SQLITE, Put, RecordStore
from agent.tls.cluster_members import ClusterMembers
from agent.tls.compat import is_shared_ca

STEPS = Message(
    t"upgrade all heads. Then run on one of them `{ctl('token', '--join', root=True)}`, and the printed command on "
    t"each other head, which adds its objects to the cluster. If a head is permanently lost, remove it with `heads "
    t"evict`"
)


async def find_heads_apart(store: RecordStore, members: ClusterMembers) -> list[str]:
    """Return the other heads whose objects this database lacks. Raises Unavailable."""
    record = await store.get(Kind.CLUSTER, CLUSTER_RECORD_UID)
    apart = set(record.body.get("apart", ())) if record else set()
    others = {uid: head for uid, head in members.heads.items() if uid != members.self_uid}
    if store.backend == SQLITE:
        apart.update(uid for uid, head in others.items() if head.url and is_shared_ca(head.ca_pem))
    return sorted(apart & others.keys())


async def update_heads_apart(store: RecordStore, members: ClusterMembers) -> None:
    """Write the list to the cluster's record, without this head, whose objects are in the database.

    Raises Unavailable, or PreconditionFailed if another head does the same.
    """
    record = await store.get(Kind.CLUSTER, CLUSTER_RECORD_UID)
    apart = await find_heads_apart(store, members)
    if record is not None and apart != record.body.get("apart", []):
        body = {name: value for name, value in {**record.body, "apart": apart}.items() if name != "apart" or apart}
        await store.commit(Put(record.kind, record.uid, body, expect=record.revision))


def describe_heads_apart(apart: list[str], members: ClusterMembers) -> str:
    """Return a sentence that names these heads."""
    names = ", ".join(members.heads[uid].description or uid for uid in apart)
    return f"the objects of {names} are in a database of their own, as in a SQLite cluster of an earlier version"
