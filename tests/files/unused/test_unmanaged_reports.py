"""No disk fills silently: each report has the site's files, and says when a retired file can go."""

import json
import re
import shlex
from datetime import UTC, datetime, timedelta

import pytest

from agent.files.retention import Retention, merge_reasons
from tests.files.unused.ownership_site import (
    UNUSED,
    delete,
    register,
    retire_upload,
    set_clock_to_now,
    site_store,
    upload,
)
from tests.support.agents.image_site import BLOCK
from tests.support.machine.permissions import bound_by_modes
from tests.support.machine.store_files import put

HOUR = 3600.0


@pytest.fixture
async def head(tmp_path):
    """The site has dropped two files into its store."""
    async with site_store(tmp_path) as head:
        head.write("small.iso", 1)
        head.write("isos/large.iso", 2)
        yield head


async def test_the_list_and_the_cleanup_count_them(head):
    await retire_upload(head)
    for method in ("GET", "DELETE"):
        meta = (await head.answer(method, UNUSED))["meta"]
        assert meta["files"] == 1
        assert meta["unmanaged"]["files"] == 2
        assert meta["unmanaged"]["bytes"] == 3 * BLOCK
        assert [file["filename"] for file in meta["unmanaged"]["largest"]] == ["isos/large.iso", "small.iso"]


async def test_the_commands_show_them_but_not_as_rows(head):
    for words in (("unused",), ("rm", "--dry-run"), ("rm", "--yes"), ("rm", "--yes")):
        if words == ("unused",):
            await retire_upload(head)
        done = await head.ctl("files", *words)
        assert done.returncode == 0
        assert "2 files, 12.0 KiB" in done.stderr
        assert ".iso" not in done.stdout
    await retire_upload(head)
    for words in (("unused",), ("rm", "--yes")):
        assert json.loads((await head.ctl("--json", "files", *words)).stdout)["unmanaged"]["files"] == 2


@pytest.mark.parametrize("has_objects", [True, False])
async def test_the_printed_command_removes_the_largest(head, has_objects):
    if not has_objects:
        await delete(head, "live0", "live1", "live2", "live3")
    (command,) = re.findall(r"cw-headctl (files rm .*)", (await head.ctl("files", "unused")).stderr)
    assert ("--dry-run" in command) is not has_objects
    command = command.replace("--dry-run", "--force")
    assert (await head.ctl(*shlex.split(command), "--yes")).returncode == 0
    assert not (head.store / "isos/large.iso").exists()
    assert (head.store / "small.iso").exists()


async def test_a_file_that_was_just_dropped_is_not_promised_to_go(head):
    retired = await retire_upload(head)
    head.set("files", min_age=HOUR)
    reasons = {file["filename"]: file["reason"] for file in (await head.answer("GET", UNUSED))["meta"]["kept"]}
    assert "it is the site's" in reasons["small.iso"]
    assert "it is the site's" not in reasons[retired]


async def read_scan(head):
    scan = (await head.data("GET", "/head/doctor"))["store"]["scan"]
    return scan["files"], scan["unused"], scan["unmanaged"], scan["unmanaged_bytes"]


async def test_the_status_counts_them_and_no_removed_file(head):
    await retire_upload(head)
    await head.files.scan()
    assert await read_scan(head) == (7, 1, 2, 3 * BLOCK)
    assert "2 of the site without a reference (12.0 KiB)" in (await head.ctl("status")).stdout
    await head.ctl("files", "rm", "--yes")
    assert await read_scan(head) == (6, 0, 2, 3 * BLOCK)
    await head.ctl("files", "rm", "--yes", "small.iso")
    assert await read_scan(head) == (5, 0, 1, 2 * BLOCK)
    head.write("uncounted.iso")
    await head.ctl("files", "rm", "--yes", "uncounted.iso")
    assert await read_scan(head) == (5, 0, 1, 2 * BLOCK)


async def test_the_warning_of_a_full_disk_counts_them(head):
    await head.files.scan()
    head.set("files", trash_watermark=-1)
    findings = (await head.data("GET", "/head/doctor"))["findings"]
    (disk,) = (one for one in findings if (one["check"], one["subject"]) == ("disk", "file store"))
    assert "No cleanup takes 2 files of the site without a reference (12.0 KiB)" in disk["detail"]


async def test_the_usage_counts_them_as_unused(head):
    assert (await head.data("GET", "/head/files/usage"))["unused_files"] == {"files": 2, "bytes": 3 * BLOCK}
    assert (await head.data("GET", "/head/files/usage/entries?directory=isos"))["total"]["freed"] == 2 * BLOCK


async def test_opening_a_directory_of_the_site_exposes_nothing_to_a_cleanup(tmp_path):
    with bound_by_modes():
        async with site_store(tmp_path) as head:
            directory = put(head.store, "el7/root.img").parent
            put(directory, "other.img")
            directory.chmod(0o555)
            for words in (("--recursive", "el7"), ("el7/root.img",)):
                said = (await head.ctl("files", "rm", "--yes", *words)).stdout
                assert "chmod" in said
                assert "cleanup" not in said


async def read_end(head, filename):
    """Return the time until which a file is said to stay."""
    (file,) = (one for one in (await head.answer("GET", UNUSED))["meta"]["kept"] if one["filename"] == filename)
    return datetime.fromisoformat(re.search(r"until (\S+)", file["reason"])[1])


async def test_a_retired_file_stays_until_its_last_reason_ends(head):
    head.set("files", min_age=HOUR)
    set_clock_to_now(head)
    replaced = await upload(head, "gpu")
    head.write("booted.img")
    await register(head, "booted", "booted.img")
    await head.add_bootconfig("node", image="booted")
    await head.data("DELETE", "/image/booted")
    last_use = datetime.now(UTC)
    await head.data("DELETE", "/bootconfig/node")
    head.clock.move(600)
    await upload(head, "gpu", b"hsqs\0newer", "set")  # This head verifies the successor ten minutes after the change.

    margin = timedelta(milliseconds=1)
    assert last_use - margin <= await read_end(head, "booted.img") - timedelta(hours=1) <= datetime.now(UTC)
    assert abs(await read_end(head, replaced) - timedelta(hours=1) - head.clock.now()) <= margin


def test_of_several_reasons_the_one_that_lasts_longest_is_shown():
    early = Retention("early", datetime(2030, 1, 1, tzinfo=UTC))
    late = Retention("late", datetime(2030, 1, 2, tzinfo=UTC))
    for reasons, longest in (((early, late), late), ((late, "a boot set has it"), "a boot set has it")):
        for ordered in (reasons, reasons[::-1]):
            assert merge_reasons({"a.img": reason} for reason in ordered) == {"a.img": longest}
