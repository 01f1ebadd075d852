"""The routes below /head/files, with a file store in memory."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from tests.support.agents.local_head import LocalHead
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.web.http import client, served
from tests.support.web.routes import agent_routes

ISO = b"\0" * 32769 + b"CD001" + b"\0" * 2043


@pytest.fixture
def files() -> MemoryFiles:
    """A store with a referenced image, an unused one, a dead upload, and a file in use."""
    files = MemoryFiles()
    files.put("compute.squashfs", b"hsqs")
    files.put("install.iso", b"hsqs")
    files.put("rescue.iso", ISO)
    files.put("new.iso.part")
    files.put("open", busy="is in use")
    return files


@pytest.fixture
def setup(files: MemoryFiles) -> FilesSetup:
    """The file service over the store."""
    return FilesSetup(files, SetReferences({"compute.squashfs", "install.iso", "not-here"}))


@pytest.fixture
async def http(setup: FilesSetup, tmp_path: Path) -> AsyncIterator[aiohttp.ClientSession]:
    """A client of the API."""
    routes = agent_routes(files=setup.service, references=setup.all_references)
    async with (
        served(tmp_path / "s", routes),
        client(tmp_path / "s") as session,
    ):
        yield session


async def _ask(http: aiohttp.ClientSession, method: str, path: str, body: Any = None) -> tuple[int, dict[str, Any]]:
    async with http.request(method, f"/api/v1/head/files/{path}", json=body) as answer:
        return answer.status, await answer.json()


async def test_unused_files_are_listed_with_their_kind_and_reason(http: aiohttp.ClientSession) -> None:
    status, answer = await _ask(http, "GET", "unused")
    assert status == 200
    modified = "2030-03-17T17:46:40.000Z"
    assert answer["data"] == [
        {"filename": "rescue.iso", "kind": "ISO 9660", "size": 36864, "modified": modified, "reason": "unreferenced"},
        {"filename": "new.iso.part", "kind": "other", "size": 4096, "modified": modified, "reason": "leftover"},
    ]
    kept = [{"filename": "open", "reason": "is in use", "size": 4096, "command": None}]
    assert answer["meta"] == {
        **{"files": 2, "bytes": 40960, "scanned": 5, "took": 0.0},
        **{"kept": kept, "kept_total": 1, "skipped": [], "unmatched_keep": []},
        "unmanaged": {"files": 0, "bytes": 0, "largest": []},
    }


async def test_only_the_named_files_are_removed(http: aiohttp.ClientSession, files: MemoryFiles) -> None:
    body = {"filenames": ["rescue.iso", "install.iso"]}
    status, answer = await _ask(http, "POST", "remove?dry_run=1", body)
    assert (status, len(answer["data"]), len(files.files)) == (200, 1, 5)
    status, answer = await _ask(http, "POST", "remove", body)
    assert status == 200
    assert [row["filename"] for row in answer["data"]] == ["rescue.iso"]
    assert "files references" in answer["meta"]["kept"][0]["reason"]
    assert set(files.files) == {"compute.squashfs", "install.iso", "new.iso.part", "open"}


async def test_a_plan_removes_only_its_unchanged_files(http: aiohttp.ClientSession, files: MemoryFiles) -> None:
    _, shown = await _ask(http, "DELETE", "unused?dry_run=1")
    assert "max_plan_bytes" in shown["meta"]
    plan = [{"filename": file["filename"], "modified": file["modified"]} for file in shown["data"]]
    plan[1]["modified"] = "2020-01-01T00:00:00.000Z"
    files.put("later.iso")
    _, answer = await _ask(http, "POST", "remove", {"plan": plan})
    assert [file["filename"] for file in answer["meta"]["kept"]] == ["new.iso.part"]
    assert (await _ask(http, "POST", "remove", {"plan": []}))[1]["data"] == []
    assert (await _ask(http, "POST", "remove", {"plan": [], "filenames": ["later.iso"]}))[0] == 422
    assert set(files.files) == {"compute.squashfs", "install.iso", "new.iso.part", "open", "later.iso"}


async def test_a_plan_deletes_only_its_files_in_the_trash(http: aiohttp.ClientSession, files: MemoryFiles) -> None:
    _, removed = await _ask(http, "DELETE", "unused")
    assert [file["filename"] for file in removed["data"]] == ["rescue.iso", "new.iso.part"]
    _, shown = await _ask(http, "GET", "trash")
    assert "max_plan_bytes" in shown["meta"]
    files.put("rescue.iso")
    await _ask(http, "DELETE", "unused")
    assert (await _ask(http, "POST", "empty-trash", {"plan": []}))[1]["data"] == []
    plan = [{"filename": file["filename"], "slot": file["slot"]} for file in shown["data"]]
    assert (await _ask(http, "POST", "empty-trash", {"plan": plan}))[1]["data"] == shown["data"]
    assert [file["filename"] for file in (await _ask(http, "GET", "trash"))[1]["data"]] == ["rescue.iso"]


@pytest.mark.parametrize(
    "body", [None, {}, {"filenames": None}, {"filenames": "rescue.iso"}, {"names": ["rescue.iso"]}]
)
async def test_a_removal_without_valid_names_removes_nothing(
    http: aiohttp.ClientSession, files: MemoryFiles, body: Any
) -> None:
    status, answer = await _ask(http, "POST", "remove", body)
    assert (status // 100, answer["success"], len(files.files)) == (4, False, 5)


async def test_without_a_search_the_progress_is_null(http: aiohttp.ClientSession) -> None:
    status, answer = await _ask(http, "GET", "progress")
    assert (status, answer["data"]) == (200, None)


async def test_a_removal_that_looks_like_a_mistake_needs_force(
    http: aiohttp.ClientSession, setup: FilesSetup, files: MemoryFiles
) -> None:
    setup.references.filenames.clear()
    status, answer = await _ask(http, "DELETE", "unused")
    assert (status, answer["code"], len(files.files)) == (409, "suspicious", 5)
    status, answer = await _ask(http, "DELETE", "unused?dry_run=1")
    assert status == 200
    assert "no object refers" in answer["meta"]["refused"]
    status, answer = await _ask(http, "DELETE", "unused?force=1")
    assert (status, len(answer["data"])) == (200, 4)


async def test_if_the_database_fails_all_requests_fail(
    http: aiohttp.ClientSession, setup: FilesSetup, files: MemoryFiles
) -> None:
    setup.references.away = "the database is away"
    for method, path in (("GET", "unused"), ("DELETE", "unused?force=1"), ("GET", "references")):
        status, answer = await _ask(http, method, path)
        assert (status, answer["code"], answer["reason"]) == (503, "unavailable", "the database is away")
    assert len(files.files) == 5


async def test_the_references_to_a_file_are_listed(http: aiohttp.ClientSession) -> None:
    use = {"kind": "image", "uid": "install.iso", "name": "install.iso", "field": "content.filename"}
    status, answer = await _ask(http, "GET", "references?filename=install.iso")
    assert (status, answer["data"]) == (200, [{"filename": "install.iso", **use}])
    _, answer = await _ask(http, "GET", "references")
    assert [row["filename"] for row in answer["data"]] == ["compute.squashfs", "install.iso", "not-here"]
    assert (await _ask(http, "GET", "references?filename=rescue.iso"))[1]["data"] == []


async def test_references_through_a_link_have_the_path_of_the_link(
    http: aiohttp.ClientSession, files: MemoryFiles
) -> None:
    files.symlinks["install.iso"] = "v2/rocky.iso"
    for filename in ("v2/rocky.iso", "v2/rocky.iso.sha256"):
        _, answer = await _ask(http, "GET", f"references?filename={filename}")
        assert [row["filename"] for row in answer["data"]] == ["install.iso"]


async def test_missing_files_are_listed_with_their_objects(tmp_path: Path) -> None:
    async with LocalHead(tmp_path).running() as head:
        for name in ("compute.squashfs", "install.iso"):
            (head.store / name).write_bytes(b"hsqs")
        for name in ("compute.squashfs", "install.iso", "not-here"):
            await head.data("POST", "/images", {"name": name, "content": {"filename": name}})
        answer = await head.answer("GET", "/head/files/missing")
    assert [(row["filename"], row["name"]) for row in answer["data"]] == [("not-here", "not-here")]
    assert answer["meta"] == {
        "referenced": 3,
        "missing": 1,
        "missing_everywhere": 1,
        "incomplete": 0,
        "missing_objects": [],
    }


async def test_if_references_are_unknown_the_answer_has_the_reason(
    http: aiohttp.ClientSession, setup: FilesSetup
) -> None:
    setup.refusal = "cannot know which files are needed: set platform_url"
    for method in ("GET", "DELETE"):
        status, answer = await _ask(http, method, "unused")
        assert (status, answer["code"], answer["reason"]) == (503, "references-unknown", setup.refusal)


async def test_removed_files_can_be_listed_restored_and_deleted(
    http: aiohttp.ClientSession, files: MemoryFiles
) -> None:
    await _ask(http, "DELETE", "unused")
    status, answer = await _ask(http, "GET", "trash")
    assert status == 200
    assert answer["data"][1] == {
        "filename": "rescue.iso",
        "slot": "1",
        "size": 36864,
        "removed": "2030-03-17T17:46:40.000Z",
    }
    status, answer = await _ask(http, "POST", "restore", {"filenames": ["rescue.iso"]})
    assert (status, [row["filename"] for row in answer["data"]], answer["kept"]) == (200, ["rescue.iso"], [])
    assert "rescue.iso" in files.files
    status, answer = await _ask(http, "DELETE", "trash")
    assert (status, [row["filename"] for row in answer["data"]]) == (200, ["new.iso.part"])
    assert (await _ask(http, "GET", "trash"))[1]["data"] == []


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({}, 422),
        ({"filenames": []}, 422),
        ({"filenames": "rescue.iso"}, 422),
        ({"filenames": [7]}, 422),
        ({"filenames": ["rescue.iso", "rescue.iso"]}, 422),
        ({"filenames": ["rescue.iso"], "force": True}, 422),
        ({"filenames": ["nothing"]}, 404),
        ({"filenames": ["../../etc/passwd"]}, 404),
        ({"filenames": ["rescue.iso"], "slot": "9"}, 404),
        ({"filenames": ["rescue.iso", "new.iso.part"]}, 409),
        (["rescue.iso"], 400),
    ],
)
async def test_an_invalid_restore_changes_nothing(
    http: aiohttp.ClientSession, files: MemoryFiles, body: Any, expected: int
) -> None:
    await _ask(http, "DELETE", "unused")
    files.put("new.iso.part", b"another")
    status, answer = await _ask(http, "POST", "restore", body)
    assert (status, answer["success"]) == (expected, False)
    assert "rescue.iso" not in files.files


@pytest.mark.parametrize("query", ["dry_run=maybe", "force=2"])
async def test_invalid_flags_are_refused(http: aiohttp.ClientSession, files: MemoryFiles, query: str) -> None:
    status, _ = await _ask(http, "DELETE", f"unused?{query}")
    assert (status, len(files.files)) == (422, 5)
