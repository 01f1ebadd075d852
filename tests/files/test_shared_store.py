"""Heads that use one directory as their store notice that. A copy of a store is not shared."""

import errno
import json
import os
import re
import shutil
import subprocess
import time
from contextlib import AsyncExitStack, closing
from dataclasses import replace
from unittest.mock import Mock

import pytest

from agent.files.disk import head_markers
from agent.files.disk.local_store import LocalFileStore
from agent.files.disk.trash_directory import ForeignTrashError, TrashDirectory
from tests.support.agents.image_site import DAY, image_site
from tests.support.agents.local_head import uid
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS

ONE, TWO = uid(1), uid(2)
NAMES = {ONE: "head1", TWO: "head2"}
MARKER = f".trash/head-{ONE}"


async def renew(root, head=ONE, name=None):
    with closing(LocalFileStore(DISKS, root)) as files:
        await files.renew_marker(head, name or NAMES[head])


async def others(root, head=TWO, name=None):
    with closing(LocalFileStore(DISKS, root)) as files:
        return await files.find_other_heads(head, name or NAMES[head])


def set_age(path, seconds):
    os.utime(path, (time.time() - seconds,) * 2)


@pytest.fixture
async def root(tmp_path):
    (tmp_path / "one").mkdir()
    await renew(tmp_path / "one")
    return tmp_path / "one"


async def test_only_another_head_sees_a_marker(root):
    assert (await others(root), await others(root, ONE)) == ({ONE: "head1"}, {})


@pytest.mark.parametrize(("age", "counts"), [(3500, True), (-60, True), (3700, False), (-DAY, False)])
async def test_a_marker_counts_for_an_hour_and_is_then_deleted(root, age, counts):
    set_age(root / MARKER, age)
    assert bool(await others(root)) == counts
    await renew(root, TWO)
    assert (root / MARKER).exists() == counts


async def test_a_head_that_gets_another_uid_does_not_share_with_its_former_self(root):
    assert await others(root, TWO, "head1") == {}
    await renew(root, TWO, "head1")
    assert not (root / MARKER).exists()


async def test_another_machine_with_the_same_name_counts(root):
    marker = json.loads((root / MARKER).read_text())
    (root / MARKER).write_text(json.dumps(marker | {"machine": "another"}))
    await renew(root, TWO, "head1")
    assert await others(root, TWO, "head1") == {ONE: "head1"}


async def test_a_renewal_lets_it_count_again_under_the_present_name(root):
    set_age(root / MARKER, DAY)
    await renew(root, name="h")
    assert await others(root) == {ONE: "h"}
    set_age(root / MARKER, DAY)
    await renew(root, name="h")
    assert await others(root) == {ONE: "h"}


@pytest.mark.parametrize(
    "copy", ["cp -a one two", "cp -r one two", "cp -al one two", "mkdir two; tar -cC one . | tar -xC two"]
)
async def test_a_copy_is_not_shared_until_the_head_uses_it(root, copy):
    subprocess.run(["sh", "-ec", copy], cwd=root.parent, check=True)
    assert await others(root.parent / "two") == {}
    await renew(root.parent / "two")
    assert await others(root.parent / "two") == {ONE: "head1"}


async def test_a_copy_into_the_same_directory_does_not_count(root):
    shutil.copy2(root / MARKER, root / ".trash/new")
    os.replace(root / ".trash/new", root / MARKER)
    assert await others(root) == {}


@pytest.mark.parametrize(("written", "read", "counts"), [(1, 2, False), (1, None, True), (None, 2, True)])
async def test_the_birth_tells_files_with_equal_inodes_apart_where_it_is_known(
    root, monkeypatch, written, read, counts
):
    monkeypatch.setattr(head_markers, "birth_time", lambda _: written)
    await renew(root)
    monkeypatch.setattr(head_markers, "birth_time", lambda _: read)
    assert bool(await others(root)) == counts


def test_the_birth_is_that_of_stat(root):
    told = subprocess.run(["stat", "-c", "%.9W", root / MARKER], check=True, capture_output=True, text=True).stdout
    with (root / MARKER).open() as file:
        assert (head_markers.birth_time(file.fileno()) or 0) == int(told.replace(".", "").replace(",", ""))


@pytest.mark.parametrize(
    "damage",
    [
        ": > $0",
        "echo [] > $0",
        r"printf '{\"name\":\"\377' > $0",
        "rm $0; mkdir $0",
        "rm $0; mkfifo $0",
        "rm $0; ln -s ../x $0",
    ],
)
async def test_a_marker_that_cannot_be_read_or_written_stops_nothing(root, damage):
    subprocess.run(["sh", "-ec", damage, MARKER], cwd=root, check=True)
    assert await others(root) == {}
    await renew(root)
    await renew(root, TWO)
    assert list(await others(root, ONE)) == [TWO]
    assert os.listdir(root) == [".trash"]


async def test_a_name_that_is_no_host_name_is_not_shown(root):
    await renew(root, name="a\nb")
    assert await others(root) == {ONE: ONE}


@pytest.fixture(params=[False, True], ids=["single", "cluster"])
async def sharing(tmp_path, request):
    """Two heads with one store, and whether they are a cluster. The first has an image, and nothing names old.iso."""
    records = MemoryStore(backend="etcd") if request.param else None
    (tmp_path / "head1/store").mkdir(parents=True)
    (tmp_path / "head2").mkdir()
    (tmp_path / "head2/store").symlink_to(tmp_path / "head1/store")
    async with AsyncExitStack() as stack:
        heads = [await stack.enter_async_context(image_site(tmp_path, records, number)) for number in (1, 2)]
        for head in heads:
            head.live.mode = replace(head.live.mode, host_name=head.directory.name)
            await head.agent.registry.load()
            await head.files.maintain_trash()
        await heads[0].add_image("production")
        for number in range(5):
            await heads[1].add_image(f"needed{number}")
        await heads[1].retire("old.iso")
        yield *heads, request.param


async def list_warnings(head):
    return [
        one
        for one in (await head.data("GET", "/head/doctor"))["findings"]
        if one["check"] in ("shared store", "scan_also")
    ]


@pytest.mark.quick_cases(1)
async def test_both_heads_warn_and_only_a_stranger_stops_a_cleanup(sharing):
    one, two, is_cluster = sharing
    for head, other in (one, TWO), (two, ONE):
        await head.files.scan()
        (finding,) = await list_warnings(head)
        assert (finding["cause"], finding["items"]) == ("store-shared", [other])
        assert "its own directory" in finding["todo"]
    answer = await two.answer("DELETE", "/head/files/unused", status=200 if is_cluster else 409)
    assert answer.get("code") == (None if is_cluster else "suspicious")
    assert (one.store / "production.img").exists()
    assert (one.store / "old.iso").exists() != is_cluster


@pytest.mark.quick_cases(1)
async def test_a_named_file_can_be_removed_and_all_is_well_an_hour_after_the_other_head_has_left(sharing):
    one, _, _ = sharing
    assert len(await one.data("POST", "/head/files/remove", {"filenames": ["old.iso"]})) == 1
    set_age(one.store / f".trash/head-{TWO}", 3700)
    await one.files.scan()
    assert await list_warnings(one) == []
    assert "blockers" not in (await one.answer("GET", "/head/files/unused"))["meta"]


@pytest.mark.parametrize(
    ("error", "advice"),
    [
        (ForeignTrashError(), "another head may be using this store.*chown -R"),
        (OSError(errno.ENOSPC, "No space"), "free some space on that disk by hand"),
    ],
)
async def test_status_has_the_next_step_for_a_trash_that_cannot_be_used(tmp_path, monkeypatch, error, advice):
    async with image_site(tmp_path) as head:
        await head.files.scan()  # The doctor waits for the first scan.
        monkeypatch.setattr(TrashDirectory, "prepare", Mock(side_effect=error))
        (finding,) = [one for one in (await head.data("GET", "/head/doctor"))["findings"] if one["check"] == "files"]
    assert re.match(advice, finding["todo"])
    assert not re.search(advice, finding["detail"])
