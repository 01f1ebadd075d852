"""Contract tests of `FileStore`. Subclasses have the fixtures `files`, `put` and `link`."""

import os
from collections.abc import Callable
from typing import Protocol

import pytest

from agent.files.file_entries import FileContent, RemovalSlot
from agent.files.file_store import FileStore

Link = Callable[[str, str], None]
"""Gives a file of the store a second name."""


class Put(Protocol):
    """Writes a file into the store."""

    def __call__(self, filename: str, content: bytes = b"x") -> None: ...


async def _unreferenced(files: FileStore) -> set[str]:
    return set((await files.scan(set())).unreferenced)


class FileStoreContract:
    """Scans, status, removal and restore."""

    async def test_a_scan_finds_the_files_that_are_not_among_the_names(self, files: FileStore, put: Put) -> None:
        for name in ("b/y", "a", "b!", "b/x", "c/d/e", "ref", "z"):
            put(name)
        scan = await files.scan({"ref", "b/x", "not/there"})
        assert sorted(scan.unreferenced) == ["a", "b!", "b/y", "c/d/e", "z"]
        assert (scan.file_count, scan.skipped) == (7, [])

    async def test_a_scan_finds_hidden_files_of_unfinished_transfers(self, files: FileStore, put: Put) -> None:
        left = {".compute.squashfs.Xa81Qz", "d/.a.iso.tmp", ".rsync-partial/a.iso", "d/.~tmp~/e/.b"}
        for name in (*left, ".hidden", ".folder/a", "d/.dot", ".folder/.a.iso.tmp"):
            put(name)
        assert await _unreferenced(files) == left

    async def test_the_last_renewal_of_a_marker_is_known(self, files: FileStore) -> None:
        assert await files.find_last_renewal() is None
        before = await files.filesystem_time()
        assert await files.find_last_renewal() is None
        await files.renew_marker("a" * 32, "head1")
        assert before <= await files.find_last_renewal() <= await files.filesystem_time()

    async def test_missing_files_have_no_status(self, files: FileStore, put: Put) -> None:
        put("a", b"12345")
        (facts,) = await files.stat_files(["nowhere", "a", "no/where"])
        assert (facts.filename, facts.size, facts.link_count, facts.allocated) == ("a", 5, 1, 4096)
        assert (facts.is_regular, facts.on_other_filesystem, facts.obstacle) == (True, False, None)

    async def test_a_description_has_the_kind(self, files: FileStore, put: Put) -> None:
        put("d/a", b"hsqs")
        assert await files.describe_files(["d/a", "nowhere"]) == [FileContent("squashfs"), FileContent("other")]

    async def test_a_file_in_the_trash_has_its_kind_until_it_is_gone(self, files: FileStore, put: Put) -> None:
        put("d/a", b"hsqs")
        await files.move_to_trash(await files.stat_files(["d/a"]))
        trash = await files.list_trash()
        assert await files.describe_trashed(trash) == [("squashfs", 4)]
        await files.purge(trash)
        assert await files.describe_trashed(trash) == [("other", 0)]

    async def test_an_inspection_returns_the_kind(self, files: FileStore, put: Put) -> None:
        put("a", b"hsqs")
        (look,) = await files.inspect_files(await files.stat_files(["a"]))
        assert (look.obstacle, look.kind, look.shared_bytes) == (None, "squashfs", 0)

    @pytest.mark.parametrize(
        "name",
        [
            "d/a b%2F%",
            "new\nline",
            "quo\"te'",
            "-rf",
            "*",
            " ",
            "ünïcödé",
            os.fsdecode(b"caf\xe9"),
            "x" * 255,
            "%" * 255,
            "/".join(["ü" * 120] * 5),
            "/".join(["d"] * 300),
            f"{'d' * 125}/{'e' * 122}/a/.b.iso.tmp",
        ],
    )
    async def test_a_removed_file_can_be_restored(self, files: FileStore, put: Put, name: str) -> None:
        put(name, b"12345")
        put("other")
        assert await files.move_to_trash(await files.stat_files([name])) == [None]
        assert await _unreferenced(files) == {"other"}
        (trashed,) = await files.list_trash()
        assert (trashed.filename, trashed.size) == (name, 4096)
        assert await files.describe_trashed([trashed]) == [("other", 5)]
        assert await files.filesystem_time() - trashed.deleted_at < 60 * 10**9
        assert await files.restore([trashed]) == [None]
        assert await files.list_trash() == []
        assert await _unreferenced(files) == {name, "other"}

    async def test_a_changed_file_is_not_removed(self, files: FileStore, put: Put) -> None:
        put("a")
        facts = await files.stat_files(["a"])
        put("a", b"other")
        (reason,) = await files.move_to_trash(facts)
        assert reason is not None
        assert await _unreferenced(files) == {"a"}

    async def test_all_names_of_a_file_can_be_removed_in_one_call(self, files: FileStore, put: Put, link: Link) -> None:
        put("a")
        link("a", "d/b")
        facts = await files.stat_files(["a", "d/b"])
        assert [file.link_count for file in facts] == [2, 2]
        assert await files.move_to_trash(facts) == [None, None]
        trash = await files.list_trash()
        assert {file.filename for file in trash} == {"a", "d/b"}
        assert sorted(file.size for file in trash) == [0, 4096]
        assert await files.restore(trash) == [None, None]
        assert await _unreferenced(files) == {"a", "d/b"}

    async def test_a_file_with_a_name_outside_the_trash_frees_nothing(
        self, files: FileStore, put: Put, link: Link
    ) -> None:
        put("a")
        link("a", "b")
        link("a", "c")
        assert await files.move_to_trash(await files.stat_files(["a", "b"])) == [None, None]
        assert [file.size for file in await files.list_trash()] == [0, 0]

    async def test_the_trash_can_hold_several_files_of_one_name(self, files: FileStore, put: Put) -> None:
        for _ in range(5):
            put("a")
            assert await files.move_to_trash(await files.stat_files(["a"])) == [None]
        trash = await files.list_trash()
        assert {file.filename for file in trash} == {"a"}
        assert len({file.slot for file in trash}) == len({file.inode for file in trash}) == 5

    async def test_nothing_is_restored_over_another_file(self, files: FileStore, put: Put) -> None:
        put("a", b"old")
        await files.move_to_trash(await files.stat_files(["a"]))
        put("a", b"brand new")
        (reason,) = await files.restore(await files.list_trash())
        assert reason is not None
        (facts,) = await files.stat_files(["a"])
        assert facts.size == 9
        assert len(await files.list_trash()) == 1

    async def test_a_purged_file_cannot_be_restored(self, files: FileStore, put: Put) -> None:
        put("a")
        put("b")
        await files.move_to_trash(await files.stat_files(["a", "b"]))
        trash = await files.list_trash()
        assert await files.purge(trash[:1]) == [None]
        assert await files.list_trash() == trash[1:]
        assert await files.purge(trash[:1]) != [None]
        assert await files.restore(trash[:1]) != [None]

    @pytest.mark.parametrize("name", ["a", "/".join(["d"] * 300)], ids=["short", "long"])
    async def test_a_doubtful_time_stays_so_until_it_is_set(self, files: FileStore, put: Put, name: str) -> None:
        put(name)
        await files.move_to_trash(await files.stat_files([name]), RemovalSlot(is_time_doubtful=True))
        (file,) = await files.list_trash()
        assert file.is_time_doubtful
        for hours_ago in (3, 2):
            removed_at = await files.filesystem_time() - hours_ago * 3600 * 10**9
            await files.reset_trash_age([file], removed_at)
            (file,) = await files.list_trash()
            assert (file.deleted_at, file.is_time_doubtful) == (removed_at, False)
            await files.doubt_trash_times([file])
            (file,) = await files.list_trash()
            assert (file.deleted_at, file.is_time_doubtful) == (removed_at, True)

    async def test_only_text_files_are_read(self, files: FileStore, put: Put) -> None:
        put("d/text", b"caf\xe9 and more")
        put("binary", b"hsqs\0")
        paths = ["d/text", "binary", "gone", "../etc/passwd"]
        assert {path: one.size for path, one in (await files.stat_paths(paths)).items()} == {"d/text": 13, "binary": 5}
        assert await files.read_texts([*paths, "d"], 8) == {"d/text": "caf\udce9 and"}
        assert (await files.scan({"binary", "gone"})).referenced == ["binary"]

    async def test_usage_is_a_percentage(self, files: FileStore) -> None:
        assert 0 <= (await files.disk_usage()).percent <= 100

    @pytest.mark.parametrize(
        "name", ["../etc/passwd", "/etc/passwd", "a/../../b", "", ".", "a\0b", "x" * 300, "\ud800"]
    )
    async def test_no_name_leads_out_of_the_store(self, files: FileStore, put: Put, name: str) -> None:
        put("a")
        assert await files.stat_files([name]) == []
