"""Digests of uploads, and requests with the fields and the files of an object."""

import base64
import hashlib
import io
import json
import re

import pytest
from aiohttp import FormData

from agent.config import ApiConfig
from tests.images.content.test_contents_api import CONTENT, ask, assert_unchanged, error, only, serving

NEW = bytes(range(256)) * 1200


@pytest.fixture
async def head(tmp_path):
    async with serving(tmp_path) as made:
        yield made


def digest(algorithm, content=NEW):
    return f"{algorithm}=:{base64.b64encode(hashlib.new(algorithm.replace('-', ''), content).digest()).decode()}:"


def form(*parts):
    made = FormData()
    for name, content in parts:
        made.add_field(name, content if isinstance(content, bytes) else json.dumps(content).encode(), filename=name)
    return made


@pytest.mark.parametrize("value", [digest("sha-256"), digest("sha-512"), f"{digest('md5')}, {digest('sha-256')};a=1"])
async def test_a_file_with_its_digest_is_stored(head, value):
    assert only(await ask(head, "PUT", CONTENT, data=NEW, headers={"Repr-Digest": value}))["content"]["size"] == len(
        NEW
    )


@pytest.mark.parametrize(
    ("header", "value", "code"),
    [
        ("Repr-Digest", digest("sha-256", b"other"), "wrong-checksum"),
        ("Content-Digest", digest("sha-256", b"other"), "wrong-checksum"),
        ("Repr-Digest", f"{digest('sha-256')},{digest('sha-512', b'other')}", "wrong-checksum"),
        ("Repr-Digest", digest("md5"), "invalid"),
        ("Repr-Digest", f"sha-256=:{hashlib.sha256(NEW).hexdigest()}:", "invalid"),
        ("Repr-Digest", "sha-256=:A:", "invalid"),
        ("Repr-Digest", "", "invalid"),
    ],
)
async def test_another_digest_changes_nothing(head, header, value, code):
    assert error(await ask(head, "PUT", CONTENT, data=NEW, headers={header: value})) == (422, code)
    await assert_unchanged(head)


async def test_fields_and_files_are_one_write(head):
    before = (await ask(head, "GET", "/image/a")).headers["ETag"]
    parts = form(("fields", {"name": "b", "image": "a"}), ("kernel", NEW), ("initramfs", NEW[1:]))
    answer = await ask(head, "POST", "/bootconfigs/upload", data=parts)
    assert (answer.status, answer.headers["ETag"]) == (201, f'"{int(before[1:-1]) + 1}"')
    assert [(await ask(head, "GET", f"/bootconfig/b/{name}")).body for name in ("kernel", "initramfs")] == [
        NEW,
        NEW[1:],
    ]


@pytest.mark.parametrize(
    ("parts", "status"),
    [
        ([("content", NEW)], 422),
        ([("fields", {})], 422),
        ([("_charset_", NEW)], 400),
        ([("fields", {}), ("content", NEW), ("content", NEW)], 422),
        ([("fields", {}), ("content", NEW), ("kernel", NEW)], 422),
        ([("fields", {}), ("content", b"")], 422),
        ([("fields", {"content": None}), ("content", NEW)], 422),
        ([("fields", {"name": "/"}), ("content", NEW)], 422),
    ],
)
async def test_wrong_parts_change_nothing(head, parts, status):
    assert (await ask(head, "PATCH", "/image/a/upload", data=form(*parts))).status == status
    await assert_unchanged(head)


@pytest.mark.parametrize(
    ("rest", "status"),
    [
        ("\r\n\r\n\0cut off", 400),
        ("\r\nContent-Length: 99\r\n\r\n\0short\r\n--b--\r\n", 400),
        ("\r\nContent-Transfer-Encoding: base64\r\n\r\nAAAA\r\n--b--\r\n", 400),
        ("\r\nContent-Type: multipart/mixed; boundary=c\r\n\r\n--c\r\n\r\n\0\r\n--c--\r\n--b--\r\n", 400),
        ("\r\nno header\r\n\r\n\0\r\n--b--\r\n", 400),
        (f"\r\nRepr-Digest: {digest('sha-256')}\r\n\r\n\0\r\n--b--\r\n", 422),
    ],
)
async def test_a_broken_part_changes_nothing(head, rest, status):
    start = "--b\r\nContent-Disposition: form-data; name="
    body, headers = (
        f"{start}fields\r\n\r\n{{}}\r\n{start}content{rest}",
        {"Content-Type": "multipart/mixed; boundary=b"},
    )
    assert (await ask(head, "PATCH", "/image/a/upload", data=body, headers=headers)).status == status
    await assert_unchanged(head)


def ansible_form(field):
    """Return a form as Ansible's `uri` sends it: the parts are sorted by name, and the file is in Base64."""
    parts = {
        "fields": 'Content-Type: text/plain\r\n\r\n{"name": "b"}',
        field: f"Content-Transfer-Encoding: base64\r\n\r\n{base64.b64encode(NEW).decode()}",
    }
    start = "--b\r\nContent-Disposition: form-data; name="
    body = "".join(f'{start}"{name}"\r\n{parts[name]}\r\n' for name in sorted(parts))
    return {"data": f"{body}--b--\r\n", "headers": {"Content-Type": "multipart/form-data; boundary=b"}}


@pytest.mark.release
@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize(
    ("kind", "field"), [("image", "content"), ("bootconfig", "kernel"), ("bootconfig", "initramfs"), ("repo", "iso")]
)
async def test_the_refusal_of_ansibles_form_advises_requests_that_work(head, kind, field, exists):
    if exists:
        await ask(head, "POST", f"/{kind}s", json={"name": "b"})
    request = ("PATCH", f"/{kind}/b/upload") if exists else ("POST", f"/{kind}s/upload")

    reason = json.loads((await ask(head, *request, **ansible_form(field))).body)["reason"]

    for path in re.findall(r"POST (/\w+)", reason):
        assert (await ask(head, "POST", path, json={"name": "b"})).status == 201
    (path,) = re.findall(rf"PUT (/\S+/{field})", reason)
    await ask(head, "PUT", path.replace("NAME", "b"), data=NEW)
    assert (await ask(head, "GET", f"/{kind}/b/{field}")).body == NEW


async def test_a_digest_of_the_whole_body_is_not_silently_ignored(head):
    parts = form(("fields", {}), ("content", NEW))
    headers = {"Repr-Digest": digest("sha-256", b"other")}
    assert (await ask(head, "PATCH", "/image/a/upload", data=parts, headers=headers)).status == 400
    await assert_unchanged(head)


async def test_the_fields_have_the_limit_of_a_body(head):
    parts = FormData()
    parts.add_field("fields", io.BytesIO(b"{}".ljust(ApiConfig().max_body + 1)), filename="fields")
    assert (await ask(head, "PATCH", "/image/a/upload", data=parts)).status == 413
    await assert_unchanged(head)
