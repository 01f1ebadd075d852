"""Upload and download over HTTP, with a real store and a real database."""

import asyncio
import hashlib
import io
import json
import os
from contextlib import AsyncExitStack, asynccontextmanager, nullcontext
from dataclasses import replace
from datetime import UTC, datetime
from email.utils import parsedate_to_datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.checksums import BLOCK_BYTES
from agent.base.clock import SystemClock
from agent.base.errors import DependencyFailed, Unauthorized, Unavailable
from agent.base.state_file import JsonStateFile
from agent.config import Config, LiveConfig
from agent.copies.local.catalog import FileCatalog
from agent.copies.local.checker import CopyChecker
from agent.copies.local.own_copies import OwnCopies
from agent.files.disk import upload_traces
from agent.files.upload_names import is_uploaded
from agent.images.content.dead_uploads import DeadUploadSweeper
from agent.images.content.modification_dates import ModificationDates
from agent.images.content.uploads import UploadService
from agent.images.objects.record_collections import object_records
from agent.records.record import Kind
from agent.records.sqlite.store import SqliteStore
from agent.web.connections.transfers import MAX_TRANSFERS
from tests.support.etcd.members import etcd, open_store
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.fakes.memory_state import MemoryState
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS
from tests.support.machine.small_disk import small_disk
from tests.support.waiting import wait_for
from tests.support.web.http import AllowAll, client, served
from tests.support.web.routes import agent_routes

pytestmark = pytest.mark.own_marks

CONTENT = "/image/a/content"
PAST, MODIFIED = "Sun, 09 Sep 2001 01:46:39 GMT", "Sun, 09 Sep 2001 01:46:40 GMT"
OLD, NEW = b"0123456789", os.urandom(2 * BLOCK_BYTES + 7)


@asynccontextmanager
async def serving(directory, database=None, authorizer=None):
    """An agent's routes, with the image `a` whose content is OLD."""
    root = directory / "store"
    root.mkdir(exist_ok=True)
    live = LiveConfig(Config(files=replace(Config().files, root=root)))
    head = SimpleNamespace(root=root, live=live, socket=directory / "socket", is_witness=False, released=set())

    async def list_released():
        return head.released

    async with AsyncExitStack() as stack:
        head.stack = stack
        head.store = await stack.enter_async_context(database or SqliteStore.open(DISKS, directory / "agent.db"))
        head.dead = DeadUploadSweeper(DISKS, root, head.store, list_released)
        checker = CopyChecker(DISKS, root, MemoryState(), SystemClock())
        copies = OwnCopies(DISKS, FileCatalog(head.store, root), checker, None, None, None, live)
        uploads = UploadService(DISKS, head.store, head.dead, copies, lambda: head.is_witness, live)
        dates = ModificationDates(MemoryState(), SystemClock())
        routes = agent_routes(
            dates=dates, store=head.store, objects=object_records(head.store), uploads=uploads, copies=copies, live=live
        )
        head.api = await stack.enter_async_context(served(head.socket, routes, authorizer=authorizer))
        head.http = await stack.enter_async_context(client(head.socket))
        await ask(head, "POST", "/images", json={"name": "a"})
        head.old = only(await ask(head, "PUT", CONTENT, data=OLD))["content"]["filename"]
        yield head


@pytest.fixture
async def head(tmp_path):
    async with serving(tmp_path) as made:
        yield made


async def ask(head, method, path, **options):
    async with head.http.request(method, path, **options) as response:
        return SimpleNamespace(status=response.status, headers=response.headers, body=await response.read())


def only(answer):
    assert answer.status == 200, answer.body
    (record,) = json.loads(answer.body)["data"].values()
    return record


def error(answer):
    return answer.status, json.loads(answer.body)["code"]


async def read_answer(reader):
    first, *lines = (await reader.readuntil(b"\r\n\r\n")).decode().strip().split("\r\n")
    body = await reader.readexactly(int(dict(line.split(": ", 1) for line in lines).get("Content-Length", 0)))
    return SimpleNamespace(status=int(first.split()[1]), body=body)


async def announce(head, *headers, size=len(NEW)):  # noqa: B008
    """Send the header of an upload, as `curl -T` does. Returns the first answer, and the connection."""
    reader, writer = await asyncio.open_unix_connection(head.socket)
    head.stack.callback(writer.close)
    length = "Transfer-Encoding: chunked" if size is None else f"Content-Length: {size}"
    lines = (f"PUT {CONTENT} HTTP/1.1", "Host: h", "Expect: 100-continue", length, *headers, "", "")
    writer.write("\r\n".join(lines).encode())
    return await read_answer(reader), reader, writer


async def begin(head, *headers):
    """Send all of NEW but its last byte. Returns a function that sends this, and returns the answer."""
    answer, reader, writer = await announce(head, *headers)
    assert answer.status == 100, answer.body
    writer.write(NEW[:-1])
    await writer.drain()

    async def finish():
        writer.write(NEW[-1:])
        return await read_answer(reader)

    return finish


async def assert_unchanged(head):
    await wait_for(lambda: os.listdir(head.root) == [head.old])
    assert (await ask(head, "GET", CONTENT)).body == OLD


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("path", ["image/n/content", "bootconfig/n/kernel", "bootconfig/n/initramfs", "repo/n/iso"])
async def test_an_upload_is_recorded_and_can_be_downloaded(head, path):
    kind, _, field = path.split("/")
    await ask(head, "POST", f"/{kind}s", json={"name": "n"})
    assert error(await ask(head, "GET", f"/{path}")) == (404, "no-file")
    file = only(await ask(head, "PUT", f"/api/v1/{path}", data=io.BytesIO(NEW[:-1])))[field]
    assert (file["size"], file["chksum"]) == (len(NEW) - 1, f"sha256:{hashlib.sha256(NEW[:-1]).hexdigest()}")
    assert file["mtime"].endswith("Z")
    assert is_uploaded(file["filename"], file["chksum"])
    assert set(os.listdir(head.root)) == {head.old, file["filename"]}
    assert (await ask(head, "GET", f"/{path}")).body == (head.root / file["filename"]).read_bytes() == NEW[:-1]


async def test_a_body_in_chunks_replaces_the_content_and_the_old_file_stays(head):
    async def chunks():
        yield NEW[:5]
        yield NEW[5:]

    assert only(await ask(head, "PUT", CONTENT, data=chunks()))["content"]["size"] == len(NEW)
    assert (await ask(head, "GET", CONTENT)).body == NEW
    assert (head.root / head.old).read_bytes() == OLD


@pytest.mark.release
@pytest.mark.parametrize(
    ("headers", "status", "body", "content_range"),
    [
        ({"Range": "bytes=2-4"}, 206, b"234", "bytes 2-4/10"),
        ({"Range": "bytes=7-"}, 206, b"789", "bytes 7-9/10"),
        ({"Range": "bytes=7-99"}, 206, b"789", "bytes 7-9/10"),
        ({"Range": "bytes=-2"}, 206, b"89", "bytes 8-9/10"),
        ({"Range": "bytes=-99"}, 206, OLD, "bytes 0-9/10"),
        ({"Range": "bytes=10-"}, 416, None, "bytes */10"),
        ({"Range": "bytes=-0"}, 416, None, "bytes */10"),
        ({"Range": "bytes=4-2"}, 200, OLD, None),
        ({"Range": "bytes=0-1,4-5"}, 200, OLD, None),
        ({"Range": "bytes=9-", "If-Range": "ETAG"}, 206, b"9", "bytes 9-9/10"),
        ({"Range": "bytes=9-", "If-Range": '"other"'}, 200, OLD, None),
        ({"If-None-Match": '"other", W/ETAG'}, 304, b"", None),
        ({"If-None-Match": '"other"'}, 200, OLD, None),
        ({"If-Match": '"other"'}, 412, None, None),
    ],
)
async def test_ranges_and_conditions(head, headers, status, body, content_range):
    first = await ask(head, "HEAD", CONTENT)
    assert (first.headers["Content-Length"], first.body) == ("10", b"")
    headers = {name: value.replace("ETAG", first.headers["ETag"]) for name, value in headers.items()}
    answer = await ask(head, "GET", CONTENT, headers=headers)
    assert (answer.status, answer.headers.get("Content-Range")) == (status, content_range)
    assert body in (None, answer.body)


async def test_a_link_out_of_the_store_is_not_served(head):
    (head.root / head.old).unlink()
    (head.root / head.old).symlink_to("../agent.db")
    assert error(await ask(head, "GET", CONTENT)) == (404, "no-file")


async def test_a_file_that_shrinks_during_a_download_ends_the_connection(head):
    os.truncate(head.root / head.old, 2**30)
    reader, writer = await asyncio.open_unix_connection(head.socket)
    head.stack.callback(writer.close)
    writer.write(f"GET {CONTENT} HTTP/1.1\r\nHost: h\r\n\r\n".encode())
    await reader.readuntil(b"\r\n\r\n")
    os.truncate(head.root / head.old, 0)
    assert not (await reader.read()).strip(OLD + b"\0")


@pytest.mark.parametrize(
    ("header", "size", "expected"),
    [
        ("X: y", 2**60, (413, "no-space")),
        ("X: y", 0, (422, "invalid")),
        ('If-Match: "999"', 1, (412, "stale")),
        ('If-Match: "1-2-3"', 1, (412, "stale")),
        ("If-None-Match: *", 1, (412, "stale")),
        ("Content-Range: bytes 5-5/6", 1, (400, "malformed")),
        ("Trailer: Repr-Digest", None, (400, "malformed")),
        ("Trailer: X\r\ntrailer: Y, content-digest", None, (400, "malformed")),
        ("Content-Encoding: gzip", 1, (400, "malformed")),
        ("Content-Type: multipart/form-data; boundary=x", 1, (400, "malformed")),
        (f"X-Head: {'2' * 32}", 1, (422, "another-head")),
    ],
)
async def test_a_wrong_upload_is_refused_before_its_first_byte(head, header, size, expected):
    assert error((await announce(head, header, size=size))[0]) == expected
    await assert_unchanged(head)


async def test_if_match_with_a_star_requires_a_file_until_the_commit(head):
    finish = await begin(head, "If-Match: *")
    assert (await ask(head, "PUT", CONTENT, data=b"between", headers={"If-Match": "*"})).status == 200
    assert (await finish()).status == 200
    finish = await begin(head, "If-Match: *")
    assert (await ask(head, "PATCH", "/image/a", json={"content": None})).status == 200
    assert error(await finish()) == (412, "stale")
    assert error((await announce(head, "If-Match: *"))[0]) == (412, "stale")


async def test_a_frozen_object_takes_only_the_content_that_repairs_its_copy(head):
    before = only(await ask(head, "PATCH", "/image/a", json={"frozen": True}))
    (head.root / head.old).unlink()
    assert error(await ask(head, "PUT", CONTENT, data=b"other")) == (409, "frozen")
    assert not list(head.root.glob("a.*"))
    assert only(await ask(head, "PUT", CONTENT, data=OLD)) == before
    assert (head.root / head.old).read_bytes() == OLD


async def test_a_frozen_object_a_witness_and_the_store_of_the_platform_take_no_upload(head):
    await ask(head, "PATCH", "/image/a", json={"frozen": True})
    assert error((await announce(head))[0]) == (409, "frozen")
    head.live.config = replace(head.live.config, store_from_platform=True)
    answer = (await announce(head))[0]
    assert error(answer) == (409, "platform-store")
    assert b"cw-imgctl" in answer.body
    assert b"cw-bootctl" in (await ask(head, "DELETE", "/bootconfig/of-the-platform")).body
    await assert_unchanged(head)
    head.is_witness = True
    assert error((await announce(head))[0]) == error(await ask(head, "GET", CONTENT)) == (409, "witness")


@pytest.mark.parametrize(("size", "sent"), [(len(NEW), NEW[:-1]), (None, b"3\r\nabc\r\n")], ids=["length", "chunks"])
async def test_a_broken_connection_leaves_nothing(head, size, sent):
    _, _, writer = await announce(head, size=size)
    assert len(os.listdir(head.root)) == 2
    writer.write(sent)
    await writer.drain()
    writer.close()
    await assert_unchanged(head)


@pytest.mark.root
async def test_a_full_disk_leaves_nothing_and_two_uploads_do_not_count_on_the_same_space(tmp_path):
    with small_disk(tmp_path / "store", 3072) as disk:
        async with serving(tmp_path) as head:
            finish = await begin(head)
            assert error((await announce(head))[0]) == (413, "no-space")
            _, reader, writer = await announce(head, size=None)
            disk.fill()
            writer.write(b"3\r\nabc\r\n0\r\n\r\n")
            assert error(await read_answer(reader)) == (413, "no-space")
            filename = only(await finish())["content"]["filename"]
            assert set(os.listdir(head.root)) == {head.old, filename, "filler"}


@pytest.mark.parametrize(
    ("method", "body", "condition", "expected"),
    [
        ("PATCH", {"frozen": True}, None, (409, "frozen")),
        ("DELETE", None, None, (404, "not-found")),
        ("PATCH", {"description": "d"}, "/image/a", (412, "stale")),
        ("PATCH", {"content": None}, CONTENT, (412, "stale")),
    ],
)
async def test_a_change_during_the_upload_can_refuse_it(head, method, body, condition, expected):
    etag = (await ask(head, "HEAD", condition)).headers["ETag"] if condition else "*"
    finish = await begin(head, f"If-Match: {etag}")
    await ask(head, method, "/image/a", json=body)
    await ask(head, "POST", "/images", json={"name": "a"})  # Another image with the same name is not the target.
    assert error(await finish()) == expected
    assert os.listdir(head.root) == [head.old]


async def test_an_upload_keeps_other_changes_and_the_last_one_to_end_wins(head):
    finish = await begin(head)
    await ask(head, "PUT", CONTENT, data=b"between")
    await ask(head, "PATCH", "/image/a", json={"name": "b"})
    assert await head.dead.sweep()
    assert only(await finish())["name"] == "b"
    assert (await ask(head, "GET", "/image/b/content")).body == NEW


async def test_a_file_whose_record_cannot_be_written_is_removed(head):
    finish = await begin(head)
    await head.store.gate.pause("the head joins")
    assert error(await finish()) == (503, "changing")
    assert await head.dead.sweep()
    await assert_unchanged(head)


class LateStore(MemoryStore):
    """With a list in `on_the_way`, a commit fails and waits there, as one does that an etcd member still has."""

    on_the_way = None

    async def commit(self, *changes):
        if self.on_the_way is None:
            return await super().commit(*changes)
        self.on_the_way += changes
        raise DependencyFailed("etcd refuses the request. It is not known whether the change was made")


async def test_only_a_refusal_of_the_record_removes_the_file_at_once(tmp_path):
    async with serving(tmp_path, nullcontext(LateStore(backend="etcd"))) as head:
        head.store.on_the_way = changes = []
        assert (await ask(head, "PUT", CONTENT, data=b"new")).status == 502
        head.store.on_the_way = None
        await head.store.commit(*changes)
        assert await head.dead.sweep()
        assert (await ask(head, "GET", CONTENT)).body == b"new"


@pytest.mark.release
@pytest.mark.etcd
async def test_without_a_quorum_at_the_end_the_file_waits_for_the_outcome(tmp_path):
    with etcd(3) as cluster:
        async with serving(tmp_path, open_store(cluster, "/upload/")) as head:
            finish = await begin(head)
            for member in cluster.members[1:]:
                member.kill()
            assert error(await finish()) == (503, "no-quorum")
            await wait_for(lambda: not head.store.has_quorum)
            assert error((await announce(head))[0]) == (503, "no-quorum")
            (head.root / "doubted").write_text("x")
            upload_traces.create_mark(head.root, "doubted")
            with pytest.raises(Unavailable):
                await head.dead.sweep()
            await asyncio.to_thread(cluster.start, *cluster.members[1:], state="existing")
            await wait_for(lambda: head.store.has_quorum, seconds=60)
            await ask(head, "POST", "/images", json={"name": "after-all-earlier-changes"})
            assert not await head.dead.sweep()
            assert (head.root / "doubted").exists()
            assert await head.dead.sweep()
            in_force = only(await ask(head, "GET", "/image/a"))["content"]["filename"]
            assert set(os.listdir(head.root)) == {head.old, in_force}


async def test_a_sweep_leaves_a_whole_file_whose_record_is_being_written(tmp_path):
    store = InterleavedStore(backend="etcd")
    async with serving(tmp_path, database=nullcontext(store)) as head:
        store.backend = "sqlite"  # Then one sweep decides.
        store.race("before commit", Kind.IMAGE, head.dead.sweep)
        content = only(await ask(head, "PUT", CONTENT, data=b"new"))["content"]
        assert (head.root / content["filename"]).read_bytes() == b"new"


async def test_a_sweep_removes_only_the_marked_files_that_no_record_has_or_had(head):
    head.released.add("replaced")
    for name in ("orphan", "replaced", "unmarked", ".fetch-1.part", upload_traces.part_name("0" * 32)):
        (head.root / name).write_text("x")
    for name in (head.old, "orphan", "replaced", "never-renamed"):
        upload_traces.create_mark(head.root, name)
    assert await head.dead.sweep()
    assert set(os.listdir(head.root)) == {head.old, "replaced", "unmarked", ".fetch-1.part"}


@pytest.mark.release
async def test_transfers_are_limited_and_end_when_the_agent_stops(head):
    readers = [(await announce(head, size=1))[1] for _ in range(MAX_TRANSFERS)]
    assert error(await ask(head, "GET", CONTENT)) == (503, "crowded")
    head.api.stop()
    assert {error(await read_answer(reader)) for reader in readers} == {(503, "stopping")}
    assert os.listdir(head.root) == [head.old]


FORM_PART = b'--b\r\nContent-Disposition: %s; name="content"; filename="a.img"\r\n\r\n%s\r\n--b--\r\n'
NO_FILES = [
    FORM_PART % (b"form-data", NEW),
    b"\r\n" + FORM_PART % (b"attachment", OLD),  # So curl writes it under another Content-Type.
    b"--b\nContent-Length: 1\ncontent-disposition: form-data; name=content\n\nx\n--b--\n",
    b'{"filename": "x.img"}',
    b' {\n  "content": {"filename": "gr\xc3\xbcn.img"}\n}\n',
    *('{"filename": "x.img"}'.encode(encoding) for encoding in ("utf-8-sig", "utf-16", "utf-16-le")),
    b'{"content": "%s"}' % (b"QUJD" * 2**16),
    b"{filename: x.img}",
    b"{}",
    b'["x.img"]',
    b'[{"names": ["x.img"]\n}]\n',
    b'{"filename": "ignition"}',
    b"filename=x.img",
    b"content%5Bfilename%5D=x.img&description=a+b",
]
FILES = [
    b"{" + NEW,
    b'{"a": 1}\0\0binary',
    b"\xff\xfe\0",
    b"]\0\0\x80" + NEW,  # The header of LZMA looks like UTF-16.
    "<unattend>\r\n</unattend>\r\n".encode("utf-16"),
    b"--\0" + FORM_PART % (b"form-data", OLD),
    b"-- a comment\nSELECT 1;\n",
    b"[main]\nkey=value\n",
    b"key=value\nother=value\n",
    b"QUJDRA==",
    b"#version=RHEL9\ntext\nurl --url=http://head/repo\n%packages\n@core\n%end\n",
    b"#!ipxe\nkernel vmlinuz console=ttyS0\nboot",
    b"[baseos]\nbaseurl=http://head/$releasever\n",
    b'["rack 1"]\r\nnodes = 4\r\n',
    b"[{{ repo }}]\n# A template\nenabled=1\n",
    b'{\n  "ignition": {"version": "3.4.0"},\n  "storage": {}\n}\n',
]


@pytest.mark.release
async def test_a_form_or_a_json_request_is_refused_by_its_content(head):
    async def pieces(body):
        yield body[:1]
        yield body[1:]

    for body in NO_FILES:
        answer = await ask(head, "PUT", CONTENT, data=pieces(body))
        assert answer.status == 400, body[:80]
    await assert_unchanged(head)


@pytest.mark.release
@pytest.mark.parametrize("content_type", ["application/json", "application/x-www-form-urlencoded"])
async def test_a_file_is_stored_whatever_its_content_type_is(head, content_type):
    for body in FILES:
        only(await ask(head, "PUT", CONTENT, data=io.BytesIO(body), headers={"Content-Type": content_type}))
        assert (await ask(head, "GET", CONTENT)).body == body


class Revocable(AllowAll):
    code = None

    def bind(self, route, request):
        def authorize():
            if self.code:
                raise Unauthorized("the token has ended", code=self.code)
            return self.identify_peer(request)

        return authorize


async def test_an_upload_that_sends_nothing_ends_when_its_token_is_revoked(tmp_path):
    async with serving(tmp_path, authorizer=(access := Revocable())) as head:
        _, reader, _ = await announce(head)
        access.code = "revoked"
        assert error(await read_answer(reader)) == (401, "revoked")
        access.code = None
        await assert_unchanged(head)
        finish = await begin(head)
        access.code = "expired"
        assert only(await finish())["content"]["size"] == len(NEW)


async def test_a_download_that_nobody_reads_ends_when_its_token_is_revoked(tmp_path):
    async with serving(tmp_path, authorizer=(access := Revocable())) as head:
        os.truncate(head.root / head.old, 2**30)
        reader, writer = await asyncio.open_unix_connection(head.socket)
        head.stack.callback(writer.close)
        writer.write(f"GET {CONTENT} HTTP/1.1\r\nHost: h\r\n\r\n".encode())
        await reader.readuntil(b"\r\n\r\n")
        await reader.readexactly(1)
        access.code = "revoked"
        await wait_for(lambda: head.api.http_metrics.in_flight == 0)


@pytest.mark.parametrize("path", ["image/n/content", "bootconfig/n/kernel", "bootconfig/n/initramfs", "repo/n/iso"])
async def test_a_file_can_be_described_and_taken_from_its_object(head, path):
    kind, _, field = path.split("/")
    await ask(head, "POST", f"/{kind}s", json={"name": "n", "description": "stays"})
    assert error(await ask(head, "GET", f"/{path}/stat")) == (404, "no-file")
    file = only(await ask(head, "PUT", f"/{path}", data=OLD))[field]
    assert json.loads((await ask(head, "GET", f"/{path}/stat")).body)["data"] == file
    for condition in ({"If-Match": '"1"'}, {"If-Match": '"1-2-3"'}, {"If-Unmodified-Since": PAST}):
        assert error(await ask(head, "DELETE", f"/{path}", headers=condition)) == (412, "stale")
    etag = (await ask(head, "HEAD", f"/{path}")).headers["ETag"]
    for condition in ({"If-Match": etag}, {}):
        record = only(await ask(head, "DELETE", f"/{path}", headers=condition))
        assert (record[field], record["description"]) == (None, "stays")
    assert error(await ask(head, "GET", f"/{path}")) == (404, "no-file")
    assert (head.root / file["filename"]).read_bytes() == OLD


async def test_a_booted_image_loses_its_file_with_a_warning_and_a_frozen_one_keeps_it(head):
    await ask(head, "POST", "/bootconfigs", json={"name": "b", "image": "a"})
    await ask(head, "PATCH", "/image/a", json={"frozen": True})
    assert error(await ask(head, "DELETE", CONTENT)) == (409, "frozen")
    await ask(head, "PATCH", "/image/a", json={"frozen": False})
    assert "b still boots it" in json.loads((await ask(head, "DELETE", CONTENT)).body)["meta"]["warnings"][0]


@pytest.mark.release
@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"If-Modified-Since": MODIFIED}, 304),
        ({"If-Modified-Since": "Sunday, 09-Sep-01 01:46:41 GMT"}, 304),
        ({"If-Modified-Since": PAST}, 200),
        ({"If-Modified-Since": "yesterday"}, 200),
        ({"If-Modified-Since": "Sun, 99 Sep 2001 01:46:40 GMT"}, 200),
        ({"If-Modified-Since": MODIFIED, "If-None-Match": '"other"'}, 200),
        ({"If-Unmodified-Since": MODIFIED}, 200),
        ({"If-Unmodified-Since": PAST}, 412),
        ({"If-Unmodified-Since": PAST, "If-Match": "*"}, 200),
        ({"Range": "bytes=9-", "If-Range": MODIFIED}, 206),
        ({"Range": "bytes=9-", "If-Range": "Sun, 09 Sep 2001 01:46:41 GMT"}, 200),
    ],
)
async def test_conditions_with_a_date(head, headers, status):
    os.utime(head.root / head.old, (0, 10**9 + 0.5))
    assert (await ask(head, "HEAD", CONTENT)).headers["Last-Modified"] == MODIFIED
    assert (await ask(head, "GET", CONTENT, headers=headers)).status == status


@pytest.mark.release
async def test_an_upload_can_require_a_date(head):
    os.utime(head.root / head.old, (0, 10**9))
    assert error((await announce(head, f"If-Unmodified-Since: {PAST}"))[0]) == (412, "stale")
    finish = await begin(head, f"If-Unmodified-Since: {MODIFIED}")
    await ask(head, "PUT", CONTENT, data=b"between")
    assert error(await finish()) == (412, "stale")


@pytest.mark.release
async def test_another_file_is_never_unmodified_also_within_a_second_or_if_it_is_older(head):
    async def fetch_if_newer(answer):
        return await ask(head, "GET", CONTENT, headers={"If-Modified-Since": answer.headers["Last-Modified"]})

    first = await ask(head, "GET", CONTENT)
    assert (await fetch_if_newer(first)).status == 304
    await ask(head, "PUT", CONTENT, data=b"new")
    assert (second := await fetch_if_newer(first)).body == b"new"
    await ask(head, "PATCH", "/image/a", json={"content": {"filename": head.old}})
    assert (third := await fetch_if_newer(second)).body == OLD
    assert parsedate_to_datetime(third.headers["Last-Modified"]) <= datetime.now(UTC)


@pytest.mark.release
async def test_the_dates_outlast_a_restart_and_need_no_disk():
    state, clock = MemoryState(), SystemClock()
    assert await ModificationDates(state, clock).look_up("path", "new", 2000) == 2000
    after_restart = await ModificationDates(state, clock).look_up("path", "older", 1000)
    assert await ModificationDates(state, clock).look_up("path", "older", 1000) == after_restart > 2000
    assert (
        await ModificationDates(JsonStateFile(DISKS, Path("/dev/null/x")), clock).look_up("path", "new", 2000) == 2000
    )
