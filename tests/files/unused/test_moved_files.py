"""While an object's file is missing, a file with the size and the mtime that the object records stays."""

import os
import shutil

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.errors import Conflict
from agent.files.file_entries import format_timestamp
from agent.files.platform.objects import PlatformObject
from agent.files.unused.guessed_files import MAX_KEPT_LISTED
from tests.support.agents.image_site import image_site
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import SECOND, MemoryFiles
from tests.support.machine.permissions import bound_by_modes, forbidden
from tests.support.machine.store_files import BINARY, put

UNUSED = "/head/files/unused"
MILLISECOND = SECOND // 1000


@pytest.fixture
async def head(tmp_path):
    """The image el9 has `images/el9.img`, and only `old.img` is unused."""
    with bound_by_modes():
        async with image_site(tmp_path) as head:
            await head.add_image("compute")
            await head.add_image("login")
            head.write("old.img")
            status = put(head.store, "images/el9.img").stat()
            content = {"filename": "images/el9.img", "size": len(BINARY), "mtime": format_timestamp(status.st_mtime_ns)}
            await head.add_image("el9", content=content)
            yield head


def make_site(*files):
    objects = [
        PlatformObject("image", f"{number:032}", f"o{number}", {"a": [file]}) for number, file in enumerate(files)
    ]
    return FilesSetup(MemoryFiles(), SetReferences(others=objects))


def describe(site, filename):
    return {"filename": filename, "size": len(BINARY), "mtime": format_timestamp(site.store.time)}


async def test_a_moved_image_stays_until_its_object_is_deleted(head):
    (head.store / "images").rename(head.store / "node-images")
    removal = await head.answer("DELETE", UNUSED)
    assert [file["filename"] for file in removal["data"]] == ["old.img"]
    (kept,) = removal["meta"]["kept"]
    assert kept["filename"] == "node-images/el9.img"
    assert "images/el9.img, the missing file of image el9" in kept["reason"]

    await head.ask("POST", "/head/files/remove?force=1&overrule=1", {"filenames": ["node-images"]})
    assert (head.store / "node-images/el9.img").exists()
    await head.data("DELETE", "/image/el9")
    assert await head.unused() == {"node-images/el9.img"}


async def test_a_copy_stays_only_while_the_agent_does_not_see_the_original(head):
    shutil.copy2(head.store / "images/el9.img", head.store / "copy.img")
    assert await head.unused() == {"old.img", "copy.img"}
    with forbidden(head.store / "images"):
        assert await head.unused() == {"old.img"}

    (head.store / "images").rename(head.directory / "nas")
    (head.store / "images").symlink_to(head.directory / "nas")
    assert await head.unused() == {"old.img", "copy.img"}


@pytest.mark.release
async def test_what_the_commands_register_and_upload_stays_and_is_named_among_many_young_files(head):
    names = ("el9.squashfs", "el9.iso", "vmlinuz", "initrd.img")
    image, iso, kernel, initramfs = (put(head.store, name, BINARY + bytes(n)) for n, name in enumerate(names, 1))
    for words in (
        ("images", "add", "gpu", image),
        ("images", "add", "up", put(head.directory, "up.img", BINARY * 2)),
        ("repos", "add", "el9", "--iso", iso),
        ("bootconfigs", "add", "gpu", "--image", "gpu", "--kernel", kernel, "--initramfs", initramfs),
    ):
        assert (await head.ctl(*map(str, words))).returncode == 0
    files = [image, iso, kernel, initramfs, *head.store.glob("up.content.*")]
    (head.store / "moved").mkdir()
    for number, file in enumerate(files):
        file.rename(head.store / f"moved/z{number}.part")
    assert await head.unused() == {"old.img"}

    head.set("files", min_age=3600.0)
    large = put(head.store, "large", BINARY * 100)
    for number in range(MAX_KEPT_LISTED):
        os.link(large, head.store / f"new{number}")
    assert "files unused" in (await head.ctl("files", "missing")).stdout
    lines = (await head.ctl("files", "unused")).stdout.splitlines()
    for number, file in enumerate(files):
        assert any(f"z{number}.part" in line and file.name in line for line in lines), lines


@pytest.mark.parametrize(
    ("change", "is_kept"),
    [
        ({}, True),
        ({"size": str(len(BINARY))}, True),
        ({"filename": "/store/v2/root.img"}, True),
        ({"mtime": "2030-03-17T18:46:40.250999+01:00"}, True),
        ({"mtime": "2030-03-17T17:46:40Z"}, True),
        ({"mtime": "2030-03-17T17:46:40.000Z"}, False),
        ({"mtime": "2030-03-17T17:46:40.251Z"}, False),
        ({"mtime": "2030-03-17T17:46:40.250"}, False),
        ({"mtime": "0001-01-01T00:00:00+01:00"}, False),
        ({"mtime": "yesterday"}, False),
        ({"mtime": None}, False),
        ({"size": len(BINARY) + 1}, False),
        ({"size": None}, True),
        ({"size": None, "mtime": "2030-03-17T17:46:40.251Z"}, False),
    ],
)
async def test_the_size_and_the_mtime_decide_and_the_name_does_not(change, is_kept):
    file = {"filename": "v2/root.img", "size": len(BINARY), "mtime": "2030-03-17T17:46:40.250Z"}
    site = make_site(file | change)
    site.store.time += 250 * MILLISECOND
    site.store.put("v1/root.img", BINARY)
    assert await site.unused() == ([] if is_kept else ["v1/root.img"])


@pytest.mark.parametrize("filename", ["", ".", "../a", "a\0b", "/", "a" * 5000, "-rf", "caf\ufffd", 7])
async def test_no_filename_of_the_platform_fails_the_search(head, filename):
    file = {"filename": filename, "size": 1, "mtime": "2030-03-17T17:46:40.250Z"}
    await head.use_platform(gitrepos={"4" * 32: {"name": "odd", "content": file}})
    assert await head.unused() == {"old.img"}


_FILES = st.dictionaries(
    st.sampled_from(["a/root.img", "b/root.img", "c.iso", "d.tmp", "e.old.00"]),
    st.tuples(st.integers(1, 2), st.integers(0, 2)),
)
"""The size and the mtime of each file, in steps."""


@given(recorded=_FILES, present=_FILES)
async def test_exactly_the_files_that_are_named_or_like_a_missing_one_stay(recorded, present):
    start = MemoryFiles.time
    files = (
        {"filename": name, "size": size, "mtime": format_timestamp(start + time * MILLISECOND)}
        for name, (size, time) in recorded.items()
    )
    site = make_site(*files)
    for name, (size, time) in present.items():
        site.store.time = start + time * MILLISECOND
        site.store.put(name, bytes(size))
    site.store.time = start + SECOND
    missing = {recorded[name] for name in recorded.keys() - present.keys()}
    assert set(await site.unused()) == {name for name in present.keys() - recorded if present[name] not in missing}


async def test_moved_files_count_for_the_half_so_that_what_has_moved_with_them_stays_too():
    site = make_site()
    for name in "abcdefg":
        content = describe(site, f"images/{name}") | ({"mtime": None} if name == "g" else {})
        site.references.others.append(PlatformObject("image", name * 32, name, {"content": content}))
        site.store.put(f"images/{name}" if name in "abc" else f"moved/{name}", BINARY)
        site.store.move(1)
    for names in (None, ["moved"]):
        with pytest.raises(Conflict, match=r"1 of 7 files would go, .* were moved it is 4\."):
            await site.service.remove(names, recursive=True)
    site.store.link("moved/g", "moved/h")  # So the search examines all files, and not only the named ones.
    assert (await site.service.remove(["moved/g", "moved/h"], dry_run=True)).refusal is None
    site.set(keep=("moved/[def]",))
    assert (await site.service.remove(dry_run=True)).refusal is None


async def test_a_copy_goes_back_if_the_original_is_lost_during_its_removal():
    class InterleavedFiles(MemoryFiles):
        async def move_to_trash(self, files, slot=None):
            del self.files["el9.img"]
            return await super().move_to_trash(files, slot)

    site = FilesSetup(InterleavedFiles())
    site.references.others.append(PlatformObject("image", "3" * 32, "el9", {"content": describe(site, "el9.img")}))
    for name in ("el9.img", "copy.img"):
        site.store.put(name, BINARY)
    removal = await site.service.remove(force=True)
    assert site.store.files.keys() == {file.filename for file in removal.kept} == {"copy.img"}
