"""The first report after a repair of the store's directory is well. Any other failure of the trash still shows."""

import asyncio
import re
import subprocess
from contextlib import suppress

import pytest

from agent.base.errors import Unavailable
from tests.support.agents.image_site import image_site
from tests.support.machine.permissions import bound_by_modes, forbidden
from tests.support.waiting import wait_for

CHECKS = ("files", "unused files", "loops", "scan_also")


@pytest.fixture
async def head(tmp_path):
    with bound_by_modes():
        async with image_site(tmp_path) as head:
            await head.add_image("live")
            head.write("old.img")
            yield head
    subprocess.run(["chmod", "-R", "u+rwX", tmp_path], check=True)


async def fail_once(head):
    """Let the trash's loop fail anew, and stop it, so that it learns nothing of a repair. Also try a scan."""
    before = head.files.trash_failure
    loop = asyncio.create_task(head.files.run_trash())
    await wait_for(lambda: head.files.trash_failure is not before)
    loop.cancel()
    await asyncio.wait([loop])
    with suppress(Unavailable):
        await head.files.scan()


async def list_problems(head):
    findings = (await head.data("GET", "/head/doctor"))["findings"]
    problems = (one for one in findings if one["cause"] not in (None, "loop-stuck"))  # No other loop runs.
    return {one["check"]: one["detail"] for one in problems if one["check"] in CHECKS}


@pytest.mark.uid0
@pytest.mark.parametrize("mode", ["755", "700"])
async def test_the_one_printed_command_ends_all_findings_at_once(head, mode):
    for _ in range(2):
        subprocess.run(f"chown 4242:4242 . && chmod {mode} .", shell=True, cwd=head.store, check=True)
        await fail_once(head)
        command = re.search("Run: (chgrp .*)", (await list_problems(head))["files"])[1]
        subprocess.run(command, shell=True, check=True)
        assert await list_problems(head) == {}


async def test_a_closed_menu_shows_in_the_first_report_after_the_repair(head):
    (tftp := head.directory / "srv/tftp").mkdir(parents=True, mode=0)
    with forbidden(head.store):
        await fail_once(head)
    problems = await list_problems(head)
    assert problems.keys() == {"scan_also"}
    assert str(tftp) in problems["scan_also"]


async def test_a_later_failure_of_the_trash_with_the_same_error_is_reported(head):
    (trash := head.store / ".trash").mkdir(mode=0o500)
    await fail_once(head)
    first = (await list_problems(head))["files"]
    trash.chmod(0o700)
    assert await list_problems(head) == {}
    await head.data("DELETE", "/head/files/unused")
    (trashed,) = head.store.glob(".trash/*/old.img")
    trashed.parent.chmod(0o600)
    await fail_once(head)
    assert (await list_problems(head))["loops"] == first
