"""The guard against removing half of the store passes routine uploads, and still notices a wrong database."""

import hashlib
import os
import secrets
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.checksums import Checksum
from agent.base.errors import Conflict
from agent.files.file_entries import FileStat, format_timestamp
from agent.files.unused.replaced_uploads import list_current_uploads, select_replaced
from agent.files.upload_names import NONCE_BYTES, upload_name
from agent.records.record import Kind, Record
from tests.support.agents.image_site import DAY, image_site


def name_upload(name, field="content"):
    return upload_name(name, field, secrets.token_hex(NONCE_BYTES), Checksum("sha256", secrets.token_hex(32)))


async def upload(site, name, days_ago, field="content"):
    """Write a file as an upload of that age. Returns the value for the object's field."""
    filename = name_upload(name, field)
    site.write(filename)
    mtime = time.time_ns() - int(days_ago * DAY * 10**9)
    os.utime(site.store / filename, ns=(mtime, mtime))
    checksum = Checksum("sha256", hashlib.sha256((site.store / filename).read_bytes()).hexdigest())
    await site.agent.copies.own.remember(filename, (site.store / filename).stat(), checksum)
    return {"filename": filename, "mtime": format_timestamp(mtime)}


async def build_for_a_week(site, name="nightly", field="content"):
    """Returns the seven builds, the oldest first."""
    return [await upload(site, name, days_ago, field) for days_ago in range(7, 0, -1)]


async def refusal(site, filenames=None, **flags):
    plan = await site.files.remove(filenames, dry_run=True, **flags)
    if plan.refusal:
        with pytest.raises(Conflict, match="more than half"):
            await site.files.remove(filenames, **flags)
    return plan.refusal


@pytest.fixture
async def site(tmp_path):
    async with image_site(tmp_path) as site:
        yield site


async def test_the_former_builds_of_an_image_go_without_force(site):
    *former, current = await build_for_a_week(site)
    await site.add_image("nightly", content=current)
    removal = await site.files.remove()
    assert {file.filename for file in removal.removed} == {build["filename"] for build in former}


async def test_the_newer_builds_count_if_the_database_is_stale(site):
    builds = await build_for_a_week(site)
    await site.add_image("nightly", content=builds[2])
    os.utime(site.store / builds[2]["filename"])  # Another head still had the old build, and this one has fetched it.
    assert (await refusal(site)).startswith("4 of 5 files would go, not counting 2 replaced uploads. That is more than")


async def test_replaced_uploads_do_not_dilute_the_guard(site):
    await site.add_image("nightly", content=(await build_for_a_week(site))[-1])
    lost = [(await upload(site, name, 30))["filename"] for name in ("gpu", "nightly-gpu")]
    assert (await refusal(site)).startswith("2 of 3 files")
    assert (await refusal(site, lost)).startswith("2 of 3 files")


@pytest.mark.release
async def test_uploads_count_if_their_successor_is_not_in_this_store(site):
    current = (await build_for_a_week(site))[-1]
    await site.add_image("nightly", content=current)
    await site.add_image("login")
    (site.store / current["filename"]).unlink()
    assert (await refusal(site)).startswith("6 of 7 files")


@pytest.mark.release
async def test_former_uploads_that_the_site_keeps_still_count_as_files_of_the_store(site):
    await site.add_image("nightly", content=(await build_for_a_week(site))[-1])
    site.set("files", keep=("nightly.*",))
    site.write("old-1.img")
    site.write("old-2.img")
    assert await refusal(site) is None


@pytest.mark.release
async def test_they_do_not_dilute_the_removal_of_a_directory(site):
    await site.add_image("nightly", content=(await build_for_a_week(site))[-1])
    for name in ("old/1.img", "old/2.img"):
        site.write(name)
    assert (await refusal(site, ["old"], recursive=True)).startswith("2 of 3 files")


def is_replaced(unused, record, mtimes):
    """`mtimes` has the files of the store, in seconds."""
    files = {name: FileStat(name, 1, 1, 1, mtime * 10**9, 0, 1, is_regular=True) for name, mtime in mtimes.items()}
    current = list_current_uploads([record])
    present = [files[one.filename] for one in current if one.filename in files]
    return select_replaced([files[unused]], current, present) == {unused}


@pytest.mark.parametrize(
    ("name", "field", "former", "current", "expected"),
    [
        ("rocky 9.4", "content", ("rocky 9.4", "content"), ("rocky 9.4", "content"), True),
        ("renamed", "content", ("nightly", "content"), ("nightly", "content"), True),
        ("gpu", "kernel", ("gpu", "kernel"), ("compute", "kernel"), True),
        ("compute", "kernel", ("compute", "initramfs"), ("compute", "kernel"), False),
        ("compute", "content", ("compute-2", "content"), ("compute", "content"), False),
    ],
)
def test_an_upload_belongs_to_one_field_of_one_object(name, field, former, current, expected):
    former = name_upload(*former)
    current = name_upload(*current)
    record = Record(Kind.IMAGE, "a" * 32, 1, {field: {"filename": current}}, name)
    assert is_replaced(former, record, {former: 1, current: 2}) is expected


def test_a_file_of_the_site_replaces_no_upload():
    former = name_upload("nightly")
    record = Record(Kind.IMAGE, "a" * 32, 1, {"content": {"filename": "nightly.content.img"}}, "nightly")
    assert not is_replaced(former, record, {former: 1, "nightly.content.img": 2})


@given(
    former_at=st.integers(0, 5), current_at=st.integers(0, 5), recorded=st.none() | st.integers() | st.text("09:-TZ")
)
def test_an_upload_is_never_replaced_by_one_that_is_not_newer(former_at, current_at, recorded):
    former = name_upload("nightly")
    current = name_upload("nightly")
    record = Record(Kind.IMAGE, "a" * 32, 1, {"content": {"filename": current, "mtime": recorded}}, "nightly")
    assert is_replaced(former, record, {former: former_at, current: current_at}) is (former_at < current_at)
