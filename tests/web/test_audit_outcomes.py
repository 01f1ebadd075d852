"""An audit line says what came of a request: a change, a part of it, or nothing."""

import os
import pwd

import pytest

from agent.log.change_sentences import CHANGES
from agent.log.journald import build_fields
from agent.log.message_ids import MESSAGE_IDS
from tests.support.agents.local_head import LocalHead, connected_heads
from tests.support.logs import log_lines
from tests.support.machine.disk_faults import read_only
from tests.support.machine.file_trees import write
from tests.support.waiting import eventually
from tests.support.web.routes import ROUTES

USER = pwd.getpwuid(os.getuid()).pw_name


@pytest.fixture
async def head(tmp_path):
    async with LocalHead(tmp_path).running() as head:
        head.set("files", min_age=0.01)
        yield head


async def audit(head, request, body=None, **options):
    """Return the journal's fields of each audit line of a request that succeeds."""
    with log_lines() as lines:
        status, answer = await head.ask(*request.split(), body, **options)
    assert status < 300, answer
    return [
        dict(build_fields(line["event"], "info", line, "test"))
        for line in lines
        if "audit" in line or line["event"] == "Restarts resumed"
    ]


async def check_changes_nothing(head, request, body=None):
    (line,) = await audit(head, request, body)
    assert line["MESSAGE"].startswith(f"Nothing changed: {USER} asked to "), request
    assert (line["MESSAGE_ID"], line["RESULT"], line["CHANGED"]) == (MESSAGE_IDS["Change applied"], "done", "0")


async def check_changes_once(head, request, body=None):
    line = (await audit(head, request, body))[-1]
    assert (line["MESSAGE"].startswith("Change applied: "), line["CHANGED"]) == (True, "1"), request
    await check_changes_nothing(head, request, body)


def test_each_audited_route_has_its_sentences():
    assert set(CHANGES) == {f"{route.method} {route.path}" for route in ROUTES if route.is_write}


async def test_a_request_without_anything_to_do_is_no_change(head):
    await head.data("POST", "/bootconfigs", {"name": "gpu"})
    job = await head.data("POST", "/head/files/verify")
    await eventually(lambda: head.data("GET", f"/head/files/jobs/{job['id']}"), lambda job: not job["running"])
    await head.data("POST", "/database/clean")
    for request, body in {
        "POST /database/clean": None,
        "DELETE /head/files/unused": None,
        "POST /head/files/remove": {"filenames": ["absent.iso"]},
        "DELETE /head/files/trash": None,
        "POST /head/files/empty-trash": {"plan": []},
        f"DELETE /head/files/jobs/{job['id']}": None,
        "DELETE /heads/down": None,
        "POST /heads/evict": {"plan": []},
        "POST /images/prune": {"older_than": "30d"},
        "DELETE /bootconfig/gpu/kernel": None,
    }.items():
        await check_changes_nothing(head, request, body)


async def test_a_repeated_request_is_no_change(head):
    await head.data("POST", "/images", {"name": "gpu"})
    await head.data("PUT", "/head/self/maintenance", {"duration": "1h"})
    await head.data("POST", "/head/services/pause", {"duration": "1h"})
    for request, body in {
        "PATCH /image/gpu": {"description": "one"},
        "PUT /image/gpu": {"name": "gpu", "description": "two"},
        "PATCH /head/self": {"description": "first"},
        "DELETE /head/self/maintenance": None,
        "POST /head/services/resume": {},
    }.items():
        await check_changes_once(head, request, body)
    finding = next(one for one in (await head.data("GET", "/head/doctor"))["findings"] if one["id"])
    await check_changes_once(head, f"PUT /head/doctor/ignored/{finding['id']}")


@pytest.mark.root
async def test_the_requests_of_root_may_change_nothing_too(head):
    await check_changes_nothing(head, "DELETE /head/join")
    await check_changes_nothing(head, "POST /head/report")
    await check_changes_nothing(head, "POST /database/load", {"saved": await head.data("GET", "/database/records")})
    await check_changes_once(head, f"DELETE /token/{await head.make_token('HeadsRead')}")


@pytest.mark.root
async def test_a_restore_names_only_the_files_that_came_back(head):
    write(head.store, ["isos/a.iso", "b.iso"])
    await eventually(head.unused, lambda names: len(names) == 2)
    await head.data("DELETE", "/head/files/unused?force=1")
    (head.store / "isos").mkdir(exist_ok=True)
    with read_only(head.store / "isos"):
        in_part = (await audit(head, "POST /head/files/restore", {"filenames": ["isos/a.iso", "b.iso"]}))[-1]
        failed = (await audit(head, "POST /head/files/restore", {"filenames": ["isos/a.iso"]}))[-1]
    assert in_part["MESSAGE"] == "Change applied: root restored b.iso from the trash; 1 not restored"
    assert failed["MESSAGE"] == "Nothing changed: root asked to restore isos/a.iso from the trash; 1 not restored"
    assert failed["FILENAME"] == "isos/a.iso"


async def test_both_heads_log_the_outcome_of_a_forwarded_request(tmp_path):
    async with connected_heads(tmp_path, 2) as (first, second):
        there = {"X-Head": second.uid}
        idle = await audit(first, "DELETE /head/files/unused", headers=there)
        done = await audit(first, "POST /head/services/pause", {"duration": "1h"}, headers=there)
    assert [line["MESSAGE"].partition(":")[0] for line in idle] == ["Nothing changed"] * 2
    assert [line["MESSAGE"].partition(":")[0] for line in done] == ["Change applied"] * 2


def test_no_outcome_is_claimed_for_a_head_that_reports_none():
    facts = {"method": "DELETE", "route": "/head/files/trash", "forwarded_to": "head2", "local_uid": 0}
    message = dict(build_fields("Change applied", "info", facts, "test"))["MESSAGE"]
    assert message == "Change forwarded: root asked head2 to delete files from the trash"
