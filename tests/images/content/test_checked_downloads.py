"""A client's whole download of an upload is compared with the checksum in its name."""

import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from agent.base.checksums import BLOCK_BYTES
from agent.base.errors import Conflict
from agent.copies.local.copy_state import Copy
from agent.copies.wire import CopyState
from agent.files.upload_names import upload_name
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.copies.one_head import OneHead, checksum
from tests.images.content.test_contents_api import CONTENT, ask, error, serving

GOOD = os.urandom(BLOCK_BYTES + 7)
BAD = b"flipped" + GOOD[7:]
NAME = upload_name("compute", "content", "0" * 8, checksum(GOOD))


def rot(path: Path, content: bytes) -> None:
    before = path.stat()
    path.write_bytes(content)
    os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))


class Image:
    """An image of a head, and the bytes that its last download has delivered."""

    def __init__(self, directory: Path, content: bytes, name: str = NAME) -> None:
        self.head = OneHead(directory)
        self.path = self.head.root / name
        self.path.write_bytes(content)
        self.received = b""
        self._reference: dict[str, Any] = {}

    async def record(self, chksum: object) -> None:
        self._reference = {"filename": self.path.name, "chksum": chksum and str(chksum)}
        body = {"name": "compute", "content": self._reference}
        await self.head.store.commit(Put(Kind.IMAGE, "1" * 32, body, "compute"))

    async def blocks(self) -> AsyncIterator[bytes]:
        async with self.head.own.open(self._reference) as file:
            async for block in self.head.own.read_checked(self._reference, file):
                yield block

    async def download(self) -> None:
        self.received = b""
        async for block in self.blocks():
            self.received += block

    async def copy(self) -> Copy:
        return (await self.head.own.inspect())[self.path.name]


@pytest.mark.parametrize("chksum", [checksum(GOOD), checksum(GOOD, "sha1"), None], ids=["sha256", "sha1", "none"])
async def test_a_copy_that_differs_is_corrupt_before_its_last_block_is_due(tmp_path: Path, chksum: object) -> None:
    image = Image(tmp_path, GOOD)
    await image.record(chksum)
    await image.download()
    assert image.received == GOOD

    rot(image.path, BAD)
    with pytest.raises(Conflict):
        await image.download()
    assert image.received == BAD[:BLOCK_BYTES]
    image.head.start()
    assert (await image.copy()).is_corrupt_upload
    with pytest.raises(Conflict):
        await image.download()
    assert image.received == b""

    rot(image.path, GOOD)
    assert (await image.head.own.read(NAME, "recorded")).is_whole


async def test_a_good_download_does_not_stand_in_for_a_verification(tmp_path: Path) -> None:
    """It may come from the page cache."""
    image = Image(tmp_path, GOOD)
    await image.record(checksum(GOOD))
    await image.download()
    assert (await image.copy()).state is CopyState.UNREAD


@pytest.mark.parametrize("algorithm", ["sha256", "sha1"])
async def test_an_upload_that_was_edited_and_registered_again_is_delivered(tmp_path: Path, algorithm: str) -> None:
    image = Image(tmp_path, BAD)
    for chksum in (checksum(BAD, algorithm), None):
        await image.record(chksum)
        await image.head.own.read(NAME)
        await image.download()
        assert image.received == BAD
        assert (await image.copy()).is_whole


async def test_the_name_counts_again_if_the_checksum_that_confirmed_it_is_cleared(tmp_path: Path) -> None:
    image = Image(tmp_path, GOOD)
    await image.record(checksum(GOOD))
    await image.head.own.read(NAME)
    await image.record(None)
    rot(image.path, BAD)
    with pytest.raises(Conflict):
        await image.download()


async def test_a_registered_file_is_not_checked(tmp_path: Path) -> None:
    image = Image(tmp_path, BAD, "site.img")
    await image.record(checksum(GOOD))
    await image.download()
    assert image.received == BAD


async def test_a_download_says_nothing_about_the_file_that_has_replaced_its_own(tmp_path: Path) -> None:
    image = Image(tmp_path, BAD)
    await image.record(checksum(GOOD))
    blocks = image.blocks()
    await anext(blocks)
    image.path.unlink()
    image.path.write_bytes(GOOD)
    await image.head.own.read(NAME)
    with pytest.raises(Conflict):
        await anext(blocks)
    assert (await image.copy()).state is CopyState.INTACT


async def test_only_a_whole_download_breaks_off_and_it_cannot_be_resumed(tmp_path: Path) -> None:
    async with serving(tmp_path) as head:
        rot(head.root / head.old, b"9876543210")
        assert (await ask(head, "HEAD", CONTENT)).status == 200
        for part, expected in (("bytes=1-2", b"87"), ("bytes=0-", b"9876543210")):
            assert (await ask(head, "GET", CONTENT, headers={"Range": part})).body == expected
        with pytest.raises(aiohttp.ClientPayloadError):
            await ask(head, "GET", CONTENT)
        assert error(await ask(head, "GET", CONTENT, headers={"Range": "bytes=5-"})) == (409, "damaged")
