"""The contract of `RecordStore`. Subclass it with a `store` fixture (and `path` for backups)."""

import asyncio
from collections.abc import Set
from pathlib import Path

import pytest

from agent.base.errors import Conflict, InvalidValue, NotFound, PreconditionFailed
from agent.records.record import OBJECT_KINDS, Kind, Record
from agent.records.record_store import ABSENT, Delete, Put, RecordStore

A, B, C = "a" * 32, "b" * 32, "c" * 32


class StoreContract:
    """Records: reads, compare-and-set, names, references, notifications."""

    async def test_put_and_get(self, store: RecordStore) -> None:
        body = {"name": "rocky9", "deep": {"list": [1, 2.5, None, True, "ü\u0000"]}}
        revision = await store.commit(Put(Kind.IMAGE, A, body, "rocky9"))
        assert await store.get(Kind.IMAGE, A) == Record(Kind.IMAGE, A, revision, body, "rocky9")

    async def test_missing_record_is_none(self, store: RecordStore) -> None:
        await store.commit(Put(Kind.IMAGE, A, {}, "x"))
        assert await store.get(Kind.IMAGE, B) is None
        assert await store.get(Kind.REPO, A) is None
        assert await store.get_by_name(Kind.REPO, "x") is None
        assert await store.get_by_name(Kind.IMAGE, "X") is None
        assert await store.list_records(Kind.HEAD) == []

    async def test_records_are_sorted_by_uid(self, store: RecordStore) -> None:
        for uid in (C, A, B):
            await store.commit(Put(Kind.HEAD, uid, {}))
        await store.commit(Put(Kind.REPO, A, {}))
        assert [r.uid for r in await store.list_records(Kind.HEAD)] == [A, B, C]

    async def test_former_name_is_free(self, store: RecordStore) -> None:
        await store.commit(Put(Kind.IMAGE, A, {}, "old"))
        await store.commit(Put(Kind.IMAGE, A, {}, "new"))
        found = await store.get_by_name(Kind.IMAGE, "new")
        assert found is not None
        assert found.uid == A
        assert await store.get_by_name(Kind.IMAGE, "old") is None

    async def test_returned_body_is_a_copy(self, store: RecordStore) -> None:
        await store.commit(Put(Kind.IMAGE, A, {"list": [1]}))
        record = await store.get(Kind.IMAGE, A)
        assert record is not None
        record.body["list"].append(2)
        again = await store.get(Kind.IMAGE, A)
        assert again is not None
        assert again.body == {"list": [1]}

    async def test_revisions_grow_over_all_kinds(self, store: RecordStore) -> None:
        revisions = [
            await store.commit(Put(Kind.IMAGE, A, {})),
            await store.commit(Put(Kind.HEAD, A, {})),
            await store.commit(Delete(Kind.IMAGE, A)),
            await store.commit(Put(Kind.IMAGE, A, {})),
        ]
        assert revisions == sorted(set(revisions))
        assert revisions[0] > ABSENT

    async def test_create_fails_if_the_record_exists(self, store: RecordStore) -> None:
        await store.commit(Put(Kind.IMAGE, A, {"v": 1}, expect=ABSENT))
        with pytest.raises(Conflict) as refused:
            await store.commit(Put(Kind.IMAGE, A, {"v": 2}, expect=ABSENT))
        assert refused.value.code == "exists"

    async def test_name_is_unique_within_its_kind(self, store: RecordStore) -> None:
        await store.commit(Put(Kind.IMAGE, A, {}, "x"))
        await store.commit(Put(Kind.REPO, A, {}, "x"))
        with pytest.raises(Conflict) as refused:
            await store.commit(Put(Kind.IMAGE, B, {}, "x"))
        assert refused.value.code == "name-taken"
        await store.commit(Put(Kind.HEAD, A, {}), Put(Kind.HEAD, B, {}))

    async def test_name_can_move_within_one_commit(self, store: RecordStore) -> None:
        await store.commit(Put(Kind.IMAGE, A, {}, "x"))
        await store.commit(Delete(Kind.IMAGE, A), Put(Kind.IMAGE, B, {}, "x", expect=ABSENT))
        found = await store.get_by_name(Kind.IMAGE, "x")
        assert found is not None
        assert found.uid == B

    async def test_commit_on_an_old_revision_fails(self, store: RecordStore) -> None:
        old = await store.commit(Put(Kind.IMAGE, A, {"v": 1}))
        new = await store.commit(Put(Kind.IMAGE, A, {"v": 2}, expect=old))
        with pytest.raises(PreconditionFailed):
            await store.commit(Put(Kind.IMAGE, A, {"v": 3}, expect=old))
        with pytest.raises(PreconditionFailed):
            await store.commit(Delete(Kind.IMAGE, A, expect=old))
        assert await store.get(Kind.IMAGE, A) == Record(Kind.IMAGE, A, new, {"v": 2})

    async def test_change_of_a_missing_record_fails(self, store: RecordStore) -> None:
        with pytest.raises(NotFound):
            await store.commit(Put(Kind.IMAGE, A, {}, expect=7))
        with pytest.raises(NotFound):
            await store.commit(Delete(Kind.IMAGE, A))
        with pytest.raises(NotFound):
            await store.commit(Delete(Kind.IMAGE, A, expect=7))

    async def test_failed_commit_changes_nothing(self, store: RecordStore) -> None:
        before = await store.commit(Put(Kind.IMAGE, A, {"v": 1}, "a", references=["keep"]))
        with pytest.raises(NotFound):
            await store.commit(
                Put(Kind.IMAGE, A, {"v": 2}, "b", references=["drop"]),
                Put(Kind.IMAGE, B, {}, "a"),
                Delete(Kind.HEAD, C),
            )
        assert await store.get(Kind.IMAGE, A) == Record(Kind.IMAGE, A, before, {"v": 1}, "a")
        assert await store.get(Kind.IMAGE, B) is None
        assert await store.list_references() == {"keep"}

    async def test_empty_commit_returns_the_revision(self, store: RecordStore) -> None:
        revision = await store.commit(Put(Kind.IMAGE, A, {}))
        assert await store.commit() == revision

    async def test_one_of_several_concurrent_commits_succeeds(self, store: RecordStore) -> None:
        revision = await store.commit(Put(Kind.IMAGE, A, {"v": 0}))
        racers = [store.commit(Put(Kind.IMAGE, A, {"v": n}, expect=revision)) for n in range(1, 9)]
        outcomes = await asyncio.gather(*racers, return_exceptions=True)
        winners = [o for o in outcomes if isinstance(o, int)]
        assert len(winners) == 1
        assert all(isinstance(o, PreconditionFailed) for o in outcomes if not isinstance(o, int))
        record = await store.get(Kind.IMAGE, A)
        assert record is not None
        assert record.revision == winners[0]

    async def test_references_change_with_their_records(self, store: RecordStore) -> None:
        await store.commit(Put(Kind.IMAGE, A, {}, references=["x", "y"]), Put(Kind.REPO, B, {}, references=["y"]))
        assert await store.list_references() == {"x", "y"}
        await store.commit(Put(Kind.IMAGE, A, {}, references=["z", "z"]))
        assert await store.list_references() == {"y", "z"}
        await store.commit(Delete(Kind.REPO, B))
        assert await store.list_references() == {"z"}

    async def test_references_may_have_any_characters(self, store: RecordStore) -> None:
        assert await store.list_references() == set()
        names = ["a/b", "a b", "a\nb", "é", "\U0001f600", "\uffee", "A", *(f"images/{n}.img" for n in range(9000))]
        await store.commit(Put(Kind.IMAGE, A, {}, references=names[:5000]))
        await store.commit(Put(Kind.IMAGE, B, {}, references=names[4000:]))
        assert await store.list_references() == set(names)

    async def test_callback_gets_the_changed_kinds(self, store: RecordStore) -> None:
        notified: list[frozenset[Kind]] = []
        store.on_change(notified.append)
        await store.commit(Put(Kind.IMAGE, A, {}), Put(Kind.HEAD, A, {}))
        await store.commit(Delete(Kind.IMAGE, A))
        with pytest.raises(NotFound):
            await store.commit(Delete(Kind.IMAGE, A))
        assert notified == [frozenset({Kind.IMAGE, Kind.HEAD}), frozenset({Kind.IMAGE})]


class StoreEngineContract:
    """Checks, sizes, backups and restores."""

    async def test_check_of_a_valid_store(self, store: RecordStore) -> None:
        assert store.problem is None
        assert await store.check_integrity() == []
        assert await store.size() > 0

    async def test_backup_and_restore(self, store: RecordStore, tmp_path: Path) -> None:
        await store.commit(Put(Kind.IMAGE, A, {"v": 1}, "x", references=["f/1", "g"]))
        needed = await store.backup_size()
        await store.backup(tmp_path / "backup")
        assert (tmp_path / "backup").stat().st_size <= needed
        await store.commit(Put(Kind.IMAGE, A, {"v": 2}, "y"), Put(Kind.REPO, B, {}))
        last = await store.commit(Delete(Kind.REPO, B))
        aside = await store.restore(tmp_path / "backup")
        assert aside.exists()
        record = await store.get_by_name(Kind.IMAGE, "x")
        assert record is not None
        assert record.body == {"v": 1}
        assert await store.list_references() == {"f/1", "g"}
        assert await store.commit(Put(Kind.REPO, C, {})) > last

    async def test_restore_of_some_kinds(self, store: RecordStore, tmp_path: Path) -> None:
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}))
        await store.commit(Put(Kind.HEAD, A, {"v": 1}), Put(Kind.HEAD, B, {}), Put(Kind.IMAGE, A, {}, references=["f"]))
        await store.backup(tmp_path / "backup")
        await store.commit(
            Put(Kind.HEAD, A, {"v": 2}, references=["h"]),
            Delete(Kind.HEAD, B),
            Put(Kind.TOKEN, B, {}),
            Delete(Kind.IMAGE, A),
            Put(Kind.IMAGE, C, {}, references=["g"]),
        )
        await store.restore(tmp_path / "backup", OBJECT_KINDS)
        assert [(record.uid, record.body) for record in await store.list_records(Kind.HEAD)] == [(A, {"v": 2})]
        assert [record.uid for record in await store.list_records(Kind.TOKEN)] == [B]
        assert [record.uid for record in await store.list_records(Kind.IMAGE)] == [A]
        assert await store.list_references() == {"f", "h"}
        assert await store.check_integrity() == []
        head = await store.get(Kind.HEAD, A)
        assert head is not None
        await store.commit(Put(Kind.HEAD, A, {"v": 3}, expect=head.revision))

    async def test_restore_renews_no_intact_cluster(self, store: RecordStore, tmp_path: Path) -> None:
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}))
        await store.backup(tmp_path / "backup")
        assert await store.has_intact_cluster()
        await store.restore(tmp_path / "backup", OBJECT_KINDS, renewing=lambda _: [Put(Kind.CLUSTER, "cluster", {})])
        assert [record.body for record in await store.list_records(Kind.CLUSTER)] == [{"id": "ours"}]

    async def test_restore_adds_releases(self, store: RecordStore, tmp_path: Path) -> None:
        await store.commit(Put(Kind.CLUSTER, "cluster", {"id": "ours"}))
        await store.commit(Put(Kind.IMAGE, A, {}, references=["old", "both"]))
        await store.backup(tmp_path / "backup")
        await store.commit(Put(Kind.IMAGE, A, {}, references=["new", "both"]))
        await store.commit(Put(Kind.RELEASE, B, {"v": 1}, references=["earlier"]))

        def releasing(before: Set[str] | None, after: Set[str]) -> list[Put]:
            assert (before, after) == ({"new", "both"}, {"old", "both"})
            return [Put(Kind.RELEASE, C, {"v": 2}, references=["new"])]

        await store.restore(tmp_path / "backup", OBJECT_KINDS, releasing)
        assert [(record.uid, record.body) for record in await store.list_records(Kind.RELEASE)] == [
            (B, {"v": 1}),
            (C, {"v": 2}),
        ]
        assert await store.list_references() == {"old", "both", "earlier", "new"}
        await store.commit(Delete(Kind.RELEASE, C))

    async def test_callback_gets_all_kinds_after_a_restore(self, store: RecordStore, tmp_path: Path) -> None:
        await store.backup(tmp_path / "backup")
        notified: set[Kind] = set()
        store.on_change(notified.update)
        await store.restore(tmp_path / "backup")
        assert notified == set(Kind)

    async def test_read_backup(self, store: RecordStore, tmp_path: Path) -> None:
        await store.commit(Put(Kind.IMAGE, A, {"v": 1}, "x"))
        await store.backup(tmp_path / "backup")
        assert [(one.uid, one.name, one.body) for one in store.read_backup(tmp_path / "backup")] == [(A, "x", {"v": 1})]
        (tmp_path / "garbage").write_bytes(b"not a database" * 1000)
        for name in ("garbage", "missing", "."):
            with pytest.raises(InvalidValue):
                store.read_backup(tmp_path / name)

    async def test_restore_refuses_an_invalid_file(self, store: RecordStore, tmp_path: Path) -> None:
        await store.commit(Put(Kind.IMAGE, A, {"v": 1}))
        (tmp_path / "garbage").write_bytes(b"not a database" * 1000)
        for source in (tmp_path / "garbage", tmp_path / "missing", tmp_path):
            with pytest.raises(InvalidValue):
                await store.restore(source)
        assert await store.get(Kind.IMAGE, A) is not None
        assert store.problem is None

    async def test_unknown_action_is_refused(self, store: RecordStore) -> None:
        with pytest.raises(NotFound):
            await store.reclaim("polish")
