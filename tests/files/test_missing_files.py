"""Files to which objects refer and that are not in the store."""

import pytest

from agent.records.record import Kind, Record
from tests.files.small_store import setup, store
from tests.support.fakes.file_holders import ONE, TWO, ThreeStores
from tests.support.fakes.file_service import FilesSetup
from tests.support.fakes.memory_files import MemoryFiles

__all__ = ["setup", "store"]


async def test_missing_files_are_found_in_any_spelling(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("e\u0301.img")
    asked = ["image", "./kernel", "gone", "e\u0301.img", "../etc/passwd"]
    findings = await setup.leftovers.check_files([Record(Kind.IMAGE, name, 1, {"filename": name}) for name in asked])
    assert [finding.target for finding in findings] == ["gone", "../etc/passwd"]


async def test_each_reference_to_a_missing_file_is_a_finding(setup: FilesSetup) -> None:
    body = {"kernel": {"filename": "vmlinuz"}, "initramfs": {"filename": "initramfs"}}
    findings = await setup.leftovers.check_files([Record(Kind.BOOTCONFIG, uid, 1, body) for uid in "ab"])
    assert [(f.kind, f.uid, f.field, f.target) for f in findings] == [
        ("bootconfig", "a", "kernel.filename", "vmlinuz"),
        ("bootconfig", "b", "kernel.filename", "vmlinuz"),
    ]


@pytest.mark.parametrize(
    ("content", "size", "problems"),
    [
        (b"abc", 3, []),
        (b"abc", None, []),
        (b"abcd", 3, []),
        (b"ab", 3, ["has only 2 of its 3 bytes"]),
        (b"", 3, ["is empty"]),
        (b"", None, ["is empty"]),
    ],
)
async def test_a_short_or_empty_file_is_a_finding(
    setup: FilesSetup, store: MemoryFiles, content: bytes, size: int | None, problems: list[str]
) -> None:
    store.put("a", content)
    findings = await setup.leftovers.check_files([Record(Kind.IMAGE, "a", 1, {"filename": "a", "size": size})])
    assert [finding.reason for finding in findings] == problems


async def test_a_file_on_another_head_is_not_missing_everywhere() -> None:
    heads = ThreeStores()
    for name, uids in {"there": [ONE], "here only": [TWO], "nowhere": [TWO]}.items():
        heads.add(name, *uids)
    heads.copies[TWO].differing.add("nowhere")
    missing = heads.files[ONE].service.missing
    await missing.refresh()
    await heads.surveyor[ONE].refresh()
    lost = set(filter(heads.surveyor[ONE].last.is_lost, missing.on_this_head))
    assert (missing.referenced_count, missing.on_this_head, lost) == (
        3,
        {"here only", "nowhere"},
        {"nowhere"},
    )
