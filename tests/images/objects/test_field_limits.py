"""Every field of an object has a limit, and a client that sends too much learns why."""

import asyncio

import pytest

from agent.base.errors import InvalidValue
from agent.database.checker import _check_records
from agent.images.objects.record_collections import object_records
from agent.images.objects.schemas import BOOTCONFIGS, IMAGES, MAX_LIST_LENGTH, REPOS
from agent.peers.head_record import HEADS
from agent.records.record import Kind
from agent.records.record_schema import MAX_ERRORS
from agent.records.record_store import Put
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS
from tests.support.web.http import served
from tests.support.web.routes import agent_routes

LONG = "a" * 900_000
UID = "u" * 32


@pytest.fixture
async def store(tmp_path):
    async with SqliteStore.open(DISKS, tmp_path / "agent.db") as opened:
        yield opened


@pytest.mark.parametrize("schema", [IMAGES, BOOTCONFIGS, REPOS, HEADS], ids=lambda schema: schema.kind)
def test_no_field_takes_a_huge_value(schema):
    files = [{"filename": "a", name: LONG} for name in ("filename", "chksum", "mtime", "size")]
    for name in schema.fields.keys() - {"image"}:  # An image must exist.
        for value in (LONG, [LONG], ["a"] * (MAX_LIST_LENGTH + 1), {LONG: 1}, *files):
            with pytest.raises(InvalidValue) as refusal:
                schema.read_new({name: value})
            assert any(fault.field.startswith(name) for fault in refusal.value.field_errors), name
            assert len(refusal.value.reason) < 1000


def test_error_lists_only_the_first_unknown_fields():
    with pytest.raises(InvalidValue) as refusal:
        IMAGES.read_new({f"field{number}": 1 for number in range(50_000)})
    assert len(refusal.value.field_errors) == MAX_ERRORS


async def test_record_of_an_earlier_release_keeps_its_long_checksum(store):
    content = {"filename": "a", "chksum": LONG, "size": None, "mtime": None}
    await store.commit(Put(Kind.IMAGE, UID, {"name": "old", "content": content}, "old"))
    images = object_records(store)[Kind.IMAGE]
    assert list(_check_records(IMAGES, [await images.get(UID)])) == []
    await images.patch(UID, {"description": "patched"})
    replaced = await images.replace(UID, {**(await images.list_all())[UID], "name": "new"})
    assert (replaced.name, replaced.body["description"], replaced.body["content"]) == ("new", "patched", content)
    with pytest.raises(InvalidValue, match="chksum must have at most"):
        await images.patch(UID, {"content": {**content, "chksum": LONG + "b"}})


@pytest.mark.release
async def test_client_that_sends_a_whole_image_before_it_reads_gets_the_413(store, tmp_path):
    pieces, piece = 25, bytes(2**20)
    async with served(tmp_path / "socket", agent_routes(store=store, objects=object_records(store))):
        reader, writer = await asyncio.open_unix_connection(tmp_path / "socket")
        writer.write(b"POST /images HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n" % (pieces * len(piece)))
        for _ in range(pieces):
            writer.write(piece)
            await writer.drain()
            await asyncio.sleep(0.1)  # A slow network.
        assert (await reader.readline()).startswith(b"HTTP/1.1 413 ")
        writer.close()


async def test_client_that_asks_first_does_not_have_to_send_the_image(store, tmp_path):
    async with served(tmp_path / "socket", agent_routes(store=store, objects=object_records(store))):
        reader, writer = await asyncio.open_unix_connection(tmp_path / "socket")
        writer.write(b"POST /images HTTP/1.1\r\nHost: x\r\nExpect: 100-continue\r\nContent-Length: 4000000000\r\n\r\n")
        header = await reader.readuntil(b"\r\n\r\n")
        assert header.startswith(b"HTTP/1.1 413 ")
        assert b"Connection: close" in header
        writer.close()
