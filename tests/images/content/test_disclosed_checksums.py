"""Which files an operator may register without reading them."""

from pathlib import Path

import pytest

from agent.base.checksums import Checksum
from agent.files.disk.stored_file import open_stored_file
from agent.files.upload_names import upload_name
from agent.records.record import Kind
from agent.records.record_store import Delete
from tests.copies.one_head import OneHead, checksum
from tests.support.machine.disks import DISKS

CONTENT = b"an image"
UPLOAD = upload_name("compute", "content", "0" * 8, checksum(CONTENT))


async def add_file(head: OneHead, name: str, mode: int, *, was_named: bool) -> None:
    path = head.root / name
    path.parent.mkdir(mode=0o750, exist_ok=True)
    path.write_bytes(CONTENT)
    path.chmod(mode)
    if was_named:
        await head.record(name, CONTENT)
        await head.scrubber.verify_new()
        await head.store.commit(Delete(Kind.IMAGE, "1" * 32))


async def disclose(head: OneHead, name: str) -> Checksum | None:
    async with open_stored_file(DISKS, head.root, name) as stored:
        return await head.own.disclose_checksum(stored)


@pytest.mark.parametrize(
    ("name", "mode", "was_named", "is_disclosed"),
    [
        (UPLOAD, 0o644, True, True),
        (UPLOAD, 0o644, False, True),  # The head has lost its readings.
        (UPLOAD, 0o640, True, True),
        (UPLOAD, 0o600, True, False),
        ("site.img", 0o644, True, True),
        ("site.img", 0o644, False, False),
        ("site.img", 0o640, True, False),
        ("closed/site.img", 0o644, True, False),
    ],
)
async def test_only_a_file_that_an_object_had_and_only_the_store_hides(
    tmp_path: Path, name: str, mode: int, *, was_named: bool, is_disclosed: bool
) -> None:
    head = OneHead(tmp_path)
    await add_file(head, name, mode, was_named=was_named)
    assert await disclose(head, name) == (checksum(CONTENT) if is_disclosed else None)


@pytest.mark.parametrize("is_read", [False, True])
async def test_not_other_content_under_the_name_of_such_a_file(tmp_path: Path, *, is_read: bool) -> None:
    head = OneHead(tmp_path)
    await add_file(head, "site.img", 0o644, was_named=True)
    (head.root / "site.img").write_bytes(b"a secret of the site")
    if is_read:
        await head.own.read("site.img")
    assert await disclose(head, "site.img") is None


async def test_a_changed_upload_has_its_present_checksum_so_that_its_registration_fails(tmp_path: Path) -> None:
    head = OneHead(tmp_path)
    await add_file(head, UPLOAD, 0o644, was_named=True)
    (head.root / UPLOAD).write_bytes(b"damaged")
    assert await disclose(head, UPLOAD) == checksum(b"damaged")
