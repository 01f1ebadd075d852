"""Routes that remove many things read no body. They accept only one that means "all"."""

from dataclasses import replace

import pytest

from agent.web.request.context import Result
from tests.support.web.http import client, served
from tests.support.web.routes import ROUTES

PATHS = ("/head/files/trash", "/head/files/unused", "/heads/down")
ALL = [
    b"",
    b" \r\n",
    b"{}",
    b"null",
    b'{"dry_run": false, "why": "cleanup"}',
    b'{"dryRun": "no", "force": true, "all": true, "comment": "files: old ones"}',
    b'{"dry_run": null, "scope": "head"}',
    '{"dry-run": 0}'.encode("utf-8-sig"),
    b"dry_run=0&reason=disk+full",
    b'{"user": "x"}',
    b'{"requested_by": "cron", "Request-ID": 7, "ticket_id": "OPS-1", "notes": null}',
    b'{"admin": "x", "email": "x@example.org", "performed_by": "cron", "job_id": 7}',
    b"actor=ansible&justification=upgrade",
]
LESS = [
    b'["one.iso"]',
    b"[]",
    b'"one.iso"',
    b"one.iso",
    b"7",
    b"\xff\xfe\x00",
    b'{"name": "one.iso"}',
    b'{"filenames": []}',
    b'{"older_than": "30d"}',
    b'{"simulate": true}',
    b'{"dry_run": "perhaps"}',
    b'{"dry_run": true, "dry_run": false}',
    '{"dry_run": true}'.encode("utf-16"),
    b'{"all": false}',
    b'{"why": {"only": "one.iso"}}',
    b"dry_run=1&dry_run=0",
    b"dry_run=",
    b"why=x\nfile=one.iso",
    b"slot=1",
    b'{"user": "x", "uid": "a"}',
    b'{"user": ["x", "y"]}',
    b'{"owner": "x"}',
    b'{"tag": "old"}',
    b'{"timestamp": "2026-01-01"}',
]


@pytest.fixture
async def delete(tmp_path):
    """Returns a function that sends a DELETE, and tells whether its handler ran."""
    calls = []

    async def handler(request):
        calls.append(request)
        return Result([])

    routes = [replace(one, handler=handler, parameters=()) for one in ROUTES if one.path in PATHS]
    async with served(tmp_path / "socket", routes), client(tmp_path / "socket") as http:

        async def send(path, body):
            calls.clear()
            async with http.delete(path, data=body) as response:
                assert response.status == (200 if calls else 422)
            return bool(calls)

        yield send


@pytest.mark.parametrize("path", PATHS)
async def test_only_a_body_that_means_all_removes_anything(delete, path):
    assert [body for body in ALL + LESS if await delete(path, body)] == ALL


async def test_a_body_must_not_take_back_what_the_query_allows(delete):
    assert await delete("/head/files/trash", b'{"force": false}')
    assert not await delete("/head/files/trash?force=1", b'{"force": false}')
