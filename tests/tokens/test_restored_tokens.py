"""The restore of a corrupt database loses revocations, so it ends all tokens. That of an intact one ends none."""

import sqlite3
from contextlib import closing

import msgspec
import pytest

from agent.ctl.commands.database import backup_views
from agent.ctl.commands.database.backup_views import Restoration
from agent.database.backups import renew_cluster_records
from agent.database.wire import RestorePlan, RestoreResult
from agent.peers.member_changes import report_membership
from agent.records.etcd.key_layout import KeyLayout, RecordKey
from agent.records.etcd.messages import EtcdResponse
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import Put
from tests.support.agents.cluster_heads import cluster_heads
from tests.support.agents.local_head import LocalHead
from tests.support.etcd.members import client, one_etcd, open_store, root
from tests.support.fakes.cluster_members import ME, PEER
from tests.support.logs import log_lines
from tests.support.waiting import wait_for
from tests.tokens.test_refusal_advice import list_images

__all__ = ["client", "one_etcd", "root"]


def corrupt(head):
    """Damage a record that the agent does not read, so that only the restore finds it."""
    (path,) = {path.resolve() for path in head.state.rglob("records.db")}
    with closing(sqlite3.connect(path, isolation_level=None)) as database:
        database.execute("INSERT INTO record (kind, uid, revision, body) VALUES ('lock', 'damaged', 1, '{')")


async def restore(head, backup):
    """Return whether the dry run, the result and the journal say that the tokens end."""
    with log_lines() as lines:
        plan = msgspec.convert(await head.data("POST", "/database/restore?dry_run=1", {"name": backup}), RestorePlan)
        result = msgspec.convert(await head.data("POST", "/database/restore", {"name": backup}), RestoreResult)
    screens = [backup_views.restore_plan(plan), backup_views.restored(Restoration(backup, result))]
    is_logged = any(line["event"] == "All tokens ended by the restore of a corrupt database" for line in lines)
    return [*("earlier tokens" in str(list(screen)) for screen in screens), is_logged]


async def list_accepted(head, *tokens):
    return [token for token in tokens if (await list_images(head, token))[0] == 200]


async def test_each_restore_of_a_corrupt_database_ends_all_earlier_tokens(tmp_path):
    async with LocalHead(tmp_path).built() as head, head.serving(tasks=()):
        tokens = [await head.make_token("ImagesRead")]
        backup = (await head.data("POST", "/database/backups"))["name"]
        tokens.append(await head.make_token("ImagesRead"))
        for _ in range(2):
            corrupt(head)
            assert await restore(head, backup) == [True, True, True]
            tokens.append(await head.make_token("ImagesRead"))
            assert await list_accepted(head, *tokens) == tokens[-1:]
            listed = await head.data("GET", "/tokens")
            assert sorted(token.get("revoked", False) for token in listed.values()) == [False, True]
        assert "corrupt database" in (await list_images(head, tokens[0]))[1]

        assert await restore(head, backup) == [False, False, False]
        assert await list_accepted(head, *tokens) == tokens[-1:]


def test_a_head_that_was_evicted_before_the_backup_can_still_learn_it():
    eviction = {"kind": "evicted", "head": ME, "joined": "then", "by": PEER}
    former = Record(Kind.CLUSTER, "cluster", 1, {"id": "old", "member_changes": [eviction]})
    (put,) = renew_cluster_records([former])
    report = report_membership(Record(put.kind, put.uid, 2, put.body), ME, is_listed=False, has_quorum=True)
    assert "old/then" in report.ended


@pytest.mark.release
@pytest.mark.parametrize(("kind", "is_renewed"), [(Kind.TOKEN, True), (Kind.LOCK, False)])
async def test_in_etcd_the_tokens_end_on_all_heads_if_revocations_are_lost(
    one_etcd, client, root, tmp_path, kind, is_renewed
):
    async with open_store(one_etcd, root) as store, open_store(one_etcd, root, owner=PEER) as other:
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}), Put(Kind.TOKEN, "t", {}))
        await store.backup(tmp_path / "backup.db")
        key = KeyLayout(root).encode_key("first", RecordKey(kind, "damaged"))
        await client.call("kv/put", {"key": key, "value": b"not what the agent wrote"}, EtcdResponse)
        await wait_for(lambda: store.problem is not None and other.problem is not None)
        assert await store.has_intact_cluster() is not is_renewed

        await store.restore(tmp_path / "backup.db", OBJECT_KINDS, renewing=renew_cluster_records)

        await wait_for(lambda: other.problem is None)
        cluster = await other.get(Kind.CLUSTER, "cluster")
        assert (cluster.body["id"] != "ours") is is_renewed
        assert (await other.get(Kind.TOKEN, "t")).body.get("revoked", False) is is_renewed
        await other.commit(Put(cluster.kind, cluster.uid, cluster.body, expect=cluster.revision))


@pytest.mark.release
async def test_ended_tokens_stay_so_in_a_cluster_that_the_head_forms(tmp_path):
    async with cluster_heads(tmp_path, 2) as (first, second):
        ended = await first.make_token("ImagesRead")
        backup = (await first.data("POST", "/database/backups"))["name"]
        corrupt(first)
        await restore(first, backup)
        valid = await first.make_token("ImagesRead")
        await first.form()
        await second.join(first)
        await wait_for(lambda: second.records.has_quorum)
        assert await list_accepted(second, ended, valid) == [valid]
