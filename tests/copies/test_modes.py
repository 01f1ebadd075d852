"""No file becomes more open by an upload or a copy, and a head opens only its own files for a boot set."""

import asyncio
import os
import re
import shlex
import stat
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.base.state_file import JsonStateFile
from agent.copies.background.upload_readers import UploadReaders
from agent.copies.fetch.partial_files import PartialFiles
from agent.copies.wire import CopyState
from agent.files.disk.private_uploads import change_readers, list_admitted
from agent.files.disk.store_root import StoreRoot
from tests.copies.three_heads import StoreHead, three_heads
from tests.support.agents.local_head import LocalHead
from tests.support.machine.disks import DISKS
from tests.support.machine.permissions import bound_by_modes

CONTENT = b"hsqs" + bytes(range(256))


@pytest.fixture
def heads(tmp_path: Path) -> Iterator[list[StoreHead]]:
    with three_heads(tmp_path) as made:
        for head in made:
            head.root.chmod(0o775)
        yield made


def write(path: Path, mode: int) -> Path:
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(CONTENT)
    path.chmod(mode)
    return path


def mode_of(path: Path) -> int:
    return stat.S_IMODE(path.stat().st_mode)


def add(head: StoreHead, path: Path) -> str:
    """Upload or register a file as the image `gpu`. Returns its name in the store."""
    assert head.ctl("images", "add", "gpu", path).returncode == 0
    (image,) = head.ask("/images")["data"].values()
    return image["content"]["filename"]


def sync(head: StoreHead) -> None:
    assert head.ctl("files", "sync", "--yes").returncode == 0


def setfacl(path: Path, *words: str) -> None:
    subprocess.run(["setfacl", *words, path], check=True)


def close_store(head: StoreHead, acl: str) -> None:
    head.root.chmod(0o770)
    setfacl(head.root, "-m", acl)


def list_readers(path: Path) -> set[str]:
    """Return the named entries of the file's ACL that let somebody read it, such as `user:77`."""
    listing = subprocess.run(["getfacl", "-cnpe", path], check=True, capture_output=True, text=True).stdout
    return set(re.findall(r"^(\w+:\d+):.*#effective:r", listing, re.MULTILINE))


def corrupt(head: StoreHead, filename: str) -> None:
    (head.root / filename).write_bytes(bytes(len(CONTENT)))
    assert head.ctl("files", "verify").returncode == 3


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("source", "store", "expected"), [(0o600, 0o775, 0o640), (0o644, 0o775, 0o644), (0o600, 0o770, 0o640)]
)
def test_a_private_upload_stays_private_in_any_store(
    heads: list[StoreHead], tmp_path: Path, source: int, store: int, expected: int
) -> None:
    one, two, _ = heads
    one.root.chmod(store)
    filename = add(one, write(tmp_path / "image", source))
    two.work()
    assert mode_of(one.root / filename) == expected
    assert mode_of(two.root / filename) == expected


@pytest.mark.programs("setfacl")
@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("acl", "expected"),
    [
        ("u:77:x,g:78:rx,u:79:r", {"user:77", "group:78"}),
        ("u:77:x,m::r", set()),
        ("u:77:x,o::x", set()),
        ("u:77:x,u:78:x,d:u:78:-,d:g:79:r", {"user:77", "group:79"}),
    ],
    ids=["closed", "masked", "open", "default ACL"],
)
def test_whom_a_closed_store_admits_reads_a_private_upload_on_that_head(
    heads: list[StoreHead], tmp_path: Path, acl: str, expected: set[str]
) -> None:
    one, two, three = heads
    close_store(one, acl)
    close_store(two, "u:80:x")
    filename = add(one, write(tmp_path / "image", 0o600))
    two.work()
    three.work()
    assert [list_readers(head.root / filename) for head in heads] == [expected, {"user:80"}, set()]
    assert [mode_of(head.root / filename) for head in heads] == [0o640] * 3


@pytest.mark.uid0
@pytest.mark.release
@pytest.mark.programs("setfacl")
def test_the_owner_and_the_group_of_a_closed_store_read_a_private_upload(
    heads: list[StoreHead], tmp_path: Path
) -> None:
    one = heads[0]
    os.chown(one.root, 77, 78)
    one.root.chmod(0o770)
    assert list_readers(one.root / add(one, write(tmp_path / "image", 0o600))) == {"user:77", "group:78"}


@pytest.mark.programs("setfacl")
def test_a_user_who_is_admitted_later_reads_only_the_uploads_and_nothing_is_verified_again(
    heads: list[StoreHead], tmp_path: Path
) -> None:
    one = heads[0]
    close_store(one, "u:77:x")
    filename = add(one, write(tmp_path / "image", 0o600))
    registered = write(one.root / "site.img", 0o640)
    closed_by_site = write(one.root / filename.replace("gpu", "closed"), 0o600)
    one.run(one.copies.readers.update())
    setfacl(one.root, "-m", "g:78:x")
    one.run(one.copies.readers.update())

    assert list_readers(one.root / filename) == {"user:77", "group:78"}
    assert one.run(one.copies.own.inspect())[filename].state is CopyState.INTACT
    assert list_readers(registered) == set()
    assert "system.posix_acl_access" not in os.listxattr(closed_by_site)


@pytest.mark.programs("setfacl")
def test_only_the_changes_of_the_stores_acl_reach_an_upload(heads, tmp_path):
    one = heads[0]
    close_store(one, "u:77:x,u:78:x,u:79:x")
    upload = one.root / add(one, write(tmp_path / "image", 0o600))

    def list_after_start():
        state = JsonStateFile(DISKS, tmp_path / "readers.json")
        one.run(UploadReaders(DISKS, one.root, one.copies.readers._checker, state).update())
        return list_readers(upload)

    setfacl(upload, "-m", "u:80:r")
    assert list_after_start() == {"user:77", "user:78", "user:79", "user:80"}
    setfacl(upload, "-x", "u:78")
    for mode in (0o771, 0o700, 0o770):
        one.root.chmod(mode)
        assert list_after_start() == {"user:77", "user:79", "user:80"}
    (slot := one.root / ".trash/0001").mkdir(parents=True)
    upload = upload.rename(slot / upload.name)
    setfacl(one.root, "-x", "u:77", "-m", "u:81:x")
    assert list_after_start() == {"user:79", "user:80", "user:81"}
    assert mode_of(upload) == 0o640


@pytest.mark.programs("setfacl")
def test_an_unreadable_slot_of_the_trash_hides_no_later_upload(heads: list[StoreHead], tmp_path: Path) -> None:
    one = heads[0]
    close_store(one, "u:77:x")
    upload = one.root / add(one, write(tmp_path / "image", 0o600))
    (one.root / ".trash/0001").mkdir(mode=0, parents=True)
    (slot := one.root / ".trash/0002").mkdir()
    upload = upload.rename(slot / upload.name)
    assert list_readers(upload) == {"user:77"}

    with bound_by_modes(), StoreRoot(one.root) as store:
        change_readers(store, added=set(), removed=list_admitted(store))

    assert list_readers(upload) == set()


@pytest.mark.programs("setfacl")
def test_closing_a_store_opens_no_upload_that_came_before(heads: list[StoreHead], tmp_path: Path) -> None:
    one, two, _ = heads
    two.root.chmod(0o770)
    filename = add(one, write(tmp_path / "image", 0o600))
    two.work()

    for head in (one, two):
        close_store(head, "u:77:x")
        head.run(head.copies.readers.update())

    assert list_readers(one.root / filename) == set()
    assert list_readers(two.root / filename) == {"user:77"}


@pytest.mark.programs("setfacl")
def test_the_copy_of_a_private_registered_file_gets_no_readers(heads: list[StoreHead]) -> None:
    one, two, _ = heads
    close_store(two, "u:77:x")
    filename = add(one, write(one.root / "gpu.img", 0o640))
    sync(two)
    assert list_readers(two.root / filename) == set()


@pytest.mark.release
@pytest.mark.programs("setfacl")
@pytest.mark.parametrize("source", [0o600, 0o644, None], ids=["private upload", "open upload", "sync"])
def test_a_repaired_private_upload_has_its_readers_again(
    heads: list[StoreHead], tmp_path: Path, source: int | None
) -> None:
    one, two, _ = heads
    close_store(one, "u:77:x")
    filename = add(one, write(tmp_path / "image", 0o600))
    two.work()
    corrupt(one, filename)
    if source:
        assert one.ctl("images", "set", "gpu", "--content", write(tmp_path / "image", source)).returncode == 0
    else:
        sync(one)
    assert (one.root / filename).read_bytes() == CONTENT
    assert mode_of(one.root / filename) == 0o640
    assert list_readers(one.root / filename) == {"user:77"}


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("file", "directory", "expected"), [(0o644, 0o770, 0o640), (0o640, 0o775, 0o640), (0o644, 0o771, 0o644)]
)
def test_a_copy_is_private_if_its_source_or_a_directory_above_it_is(
    heads: list[StoreHead], file: int, directory: int, expected: int
) -> None:
    one, two, _ = heads
    source = write(one.root / "customer/gpu.img", file)
    source.parent.chmod(directory)
    filename = add(one, source)
    sync(two)
    assert mode_of(two.root / filename) == expected
    assert mode_of(source) == file


@pytest.mark.release
@pytest.mark.parametrize("mode", [0o640, 0o644])
@pytest.mark.parametrize("holder", [0, 1], ids=["other head", "this head"])
@pytest.mark.parametrize("is_received", [False, True], ids=["new", "received before"])
def test_a_spare_copy_in_the_trash_passes_on_its_own_mode(
    heads: list[StoreHead], tmp_path: Path, holder: int, mode: int, *, is_received: bool
) -> None:
    one, two, _ = heads
    filename = add(one, write(tmp_path / "image", 0o644))
    (one.root / filename).unlink()
    trash = heads[holder].root / ".trash"
    trash.mkdir(mode=0o700, exist_ok=True)
    write(trash / "0001" / filename.replace("gpu", "old"), mode)
    if is_received:
        checksum = two.run(two.copies.own.named_files())[filename].checksum
        write(two.root / PartialFiles(DISKS, two.root, two.uid).add(filename, checksum), 0o600)
    sync(two)
    assert mode_of(two.root / filename) == mode


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("before", "source"), [(0o644, 0o600), (0o640, 0o644)])
def test_a_repair_keeps_the_mode_of_the_corrupt_copy(
    heads: list[StoreHead], tmp_path: Path, before: int, source: int
) -> None:
    one = heads[0]
    filename = add(one, write(tmp_path / "image", before))
    corrupt(one, filename)
    assert one.ctl("images", "set", "gpu", "--content", write(tmp_path / "image", source)).returncode == 0
    assert (one.root / filename).read_bytes() == CONTENT
    assert mode_of(one.root / filename) == before


def test_a_head_opens_its_copy_without_a_new_read_and_never_the_file_of_the_site(heads: list[StoreHead]) -> None:
    one, two, _ = heads
    filename = add(one, write(one.root / "gpu.img", 0o640))
    one.work()
    sync(two)
    (two.root / filename).chmod(0o640)  # A new ctime has the copy read again.
    two.work()

    assert not one.run(one.copies.own.make_readable(filename))
    assert two.run(two.copies.own.make_readable(filename))

    assert mode_of(one.root / filename) == 0o640
    assert mode_of(two.root / filename) == 0o644
    assert two.run(two.copies.own.inspect())[filename].state is CopyState.INTACT


@pytest.mark.release
def test_a_file_that_the_site_has_put_in_place_of_a_copy_is_not_opened(heads: list[StoreHead]) -> None:
    one, two, _ = heads
    filename = add(one, write(one.root / "gpu.img", 0o640))
    sync(two)
    write(two.root / "new", 0o640).rename(two.root / filename)
    assert not two.run(two.copies.own.make_readable(filename))
    two.work()
    assert not two.run(two.copies.own.make_readable(filename))


def test_opening_an_upload_does_not_vouch_for_a_change_that_kept_the_mtime(
    heads: list[StoreHead], tmp_path: Path
) -> None:
    one = heads[0]
    path = one.root / add(one, write(tmp_path / "image", 0o600))
    before = path.stat()
    while path.stat().st_ctime_ns == before.st_ctime_ns:
        path.write_bytes(bytes(len(CONTENT)))
        os.utime(path, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert one.run(one.copies.own.make_readable(path.name))
    assert one.run(one.copies.own.inspect())[path.name].state is CopyState.UNREAD


@pytest.mark.uid0
def test_an_upload_that_the_site_has_given_to_another_user_is_not_opened(
    heads: list[StoreHead], tmp_path: Path
) -> None:
    one = heads[0]
    filename = add(one, write(tmp_path / "image", 0o600))
    os.chown(one.root / filename, 77, 77)
    assert not one.run(one.copies.own.make_readable(filename))


@pytest.mark.release
@pytest.mark.parametrize(("is_pipe", "expected"), [(False, 0o640), (True, 0o644)])
async def test_standard_input_is_private_only_as_a_file(tmp_path: Path, expected: int, *, is_pipe: bool) -> None:
    async with LocalHead(tmp_path).running() as head:
        head.store.chmod(0o775)
        add_image = shlex.join(
            [sys.executable, "-m", "agent.ctl", "--socket", str(head.unix), "images", "add", "a", "-"]
        )
        image = write(tmp_path / "image", 0o600)
        line = f"cat {image} | {add_image}" if is_pipe else f"{add_image} < {image}"
        await asyncio.to_thread(subprocess.run, line, shell=True, check=True)
        assert [mode_of(path) for path in head.store.glob("a.content.*")] == [expected]
