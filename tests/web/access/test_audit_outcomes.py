"""An audit line says what came of a request: a change, a part of it, or nothing."""

import asyncio
import os
import pwd
import subprocess

import aiohttp
import pytest

from agent.files.routes import empty_trash
from agent.log.journald import build_fields
from agent.log.message_ids import MESSAGE_IDS
from tests.support.agents.cluster_heads import cluster_heads
from tests.support.agents.image_site import DAY, image_site
from tests.support.agents.local_head import LocalHead, connected_heads
from tests.support.logs import log_lines
from tests.support.machine.disk_faults import read_only
from tests.support.machine.file_trees import write
from tests.support.machine.loop_disk import disk
from tests.support.waiting import eventually
from tests.support.web.http import client
from tests.support.web.routes import ROUTES

pytestmark = pytest.mark.release

__all__ = ["disk"]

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
    return journal_fields(lines)


def journal_fields(lines):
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
    assert [f"{route.method} {route.path}" for route in ROUTES if route.is_write != bool(route.audit)] == []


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


@pytest.mark.root
@pytest.mark.parametrize("disk", ["ext4"], indirect=True)
async def test_a_removal_counts_only_the_files_that_went(disk):
    async with image_site(disk) as site:
        write(site.store, ["locked/a.iso", "b.iso", "protected.iso"])
        await asyncio.to_thread(subprocess.check_call, ["chattr", "+i", "locked", "protected.iso"], cwd=site.store)
        body = {"filenames": ["locked/a.iso", "b.iso", "absent.iso"]}
        named = await audit(site, "POST /head/files/remove?force=1", body)
        rest = await audit(site, "DELETE /head/files/unused?force=1")
    assert named[-1]["MESSAGE"] == "Change applied: root moved 1 file to the trash; 2 skipped"
    # A directory that the agent may not write protects its files, so they were no target.
    assert rest[-1]["MESSAGE"] == "Nothing changed: root asked to move the unused files to the trash"


@pytest.mark.root
async def test_emptying_the_trash_counts_only_the_files_that_went(head):
    write(head.store, ["isos/a.iso", "b.iso"])
    await eventually(head.unused, lambda names: len(names) == 2)
    await head.data("DELETE", "/head/files/unused?force=1")
    plan = [
        {"filename": file["filename"], "slot": file["slot"]} for file in await head.data("GET", "/head/files/trash")
    ]
    await head.data("POST", "/head/files/restore", {"filenames": ["b.iso"]})
    lines = await audit(head, "POST /head/files/empty-trash", {"plan": plan})
    assert lines[-1]["MESSAGE"] == "Change applied: root deleted 1 file from the trash; 1 skipped"


async def test_a_prune_and_its_undo_count_what_they_skip(tmp_path):
    async with image_site(tmp_path) as site:
        for name in ("one", "two", "used"):
            await site.add_retired_image(name)
        await site.wait(40 * DAY)
        plan = await site.data("POST", "/images/prune?dry_run=1", {"older_than": "30d"})
        await site.add_bootconfig("gpu", image="used")
        shown = {image["uid"]: image["revision"] for image in plan["images"]}
        pruned = (await audit(site, "POST /images/prune", {"older_than": "30d", "images": shown}))[-1]
        assert pruned["MESSAGE"] == f"Change applied: {USER} pruned 2 images; 1 skipped"

        await site.add_image("two")
        undone = (await audit(site, "POST /images/restore", {"prune": pruned["PRUNE"]}))[-1]
        assert undone["MESSAGE"] == f"Change applied: {USER} undid a prune of images; 1 not restored"
        await check_changes_nothing(site, "POST /images/restore", {"prune": pruned["PRUNE"]})


@pytest.mark.parametrize("route", ["PUT /repo/rocky/iso", "PATCH /repo/rocky/upload"])
async def test_a_repeated_upload_is_no_change(head, route):
    await head.data("POST", "/repos", {"name": "rocky"})
    with log_lines() as lines:
        for _ in range(2):
            body = b"content"
            if route.endswith("upload"):
                body = aiohttp.FormData()
                body.add_field("fields", "{}")
                body.add_field("iso", b"content", filename="rocky.iso")
            async with client(head.unix) as session, session.request(*route.split(), data=body) as answer:
                assert answer.status == 200, await answer.text()
    assert [line["CHANGED"] for line in journal_fields(lines) if "ROUTE" in line] == ["1", "0"]


async def test_a_repeated_confirmation_of_an_empty_platform_is_no_change(tmp_path):
    async with image_site(tmp_path) as site:
        await site.use_platform(repos={})
        await check_changes_once(site, "POST /head/files/accept-empty", {"kind": "repos"})


async def test_a_request_that_leaves_the_members_as_they_are_is_no_change(tmp_path):
    async with cluster_heads(tmp_path, 2) as (first, second):
        assert (await audit(first, "POST /database/migrate"))[-1]["CHANGED"] == "1"
        await first.restarted(1)
        await check_changes_nothing(first, "POST /database/migrate")

        invitation = await first.invitation()
        body = {"url": invitation.url, "token": invitation.token, "ca_sha256": invitation.ca_sha256}
        lines = await audit(second, "POST /head/join", body)
        assert [line["ROUTE"] for line in lines if line.get("CHANGED") == "1"] == ["/heads/join", "/head/join"]
        await second.restarted(1)
        await first.wait_for_voters(first, second)
        await check_changes_nothing(second, "POST /head/join", body)
        (line,) = await audit(first, "POST /heads/evict", {"plan": [second.uid]})
        assert (line["CHANGED"], line["KEPT"]) == ("0", "1")


async def test_both_heads_log_the_outcome_of_a_forwarded_request(tmp_path):
    async with connected_heads(tmp_path, 2) as (first, second):
        there = {"X-Head": second.uid}
        idle = await audit(first, "DELETE /head/files/unused", headers=there)
        done = await audit(first, "POST /head/services/pause", {"duration": "1h"}, headers=there)
    assert [line["MESSAGE"].partition(":")[0] for line in idle] == ["Nothing changed"] * 2
    assert [line["MESSAGE"].partition(":")[0] for line in done] == ["Change applied"] * 2


def test_no_outcome_is_claimed_for_a_head_that_reports_none():
    facts = {"method": "DELETE", "route": "/head/files/trash", "forwarded_to": "head2", "local_uid": 0}
    facts["wording"] = empty_trash.route.audit.choose_wording(facts)
    message = dict(build_fields("Change applied", "info", facts, "test"))["MESSAGE"]
    assert message == "Change forwarded: root asked head2 to delete files from the trash"
