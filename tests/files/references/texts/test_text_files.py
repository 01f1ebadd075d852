"""References through small text files of the store."""

import tracemalloc
from datetime import timedelta

import pytest

from agent.base.errors import Unavailable
from agent.base.text.formatting import rfc3339
from agent.files.references.match.layout import MAX_SMALL_TREE
from agent.files.references.texts.reader import MAX_FILE_SIZE, MAX_SCRIPT_SIZE, MAX_TOTAL_SIZE, MAX_WORDS
from agent.files.references.walk import MAX_DEPTH
from agent.records.record import Kind, Record
from tests.files.small_store import setup, store
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles

__all__ = ["setup", "store"]

HOUR = 3600.0
BINARY = b"hsqs\0"


@pytest.mark.parametrize(
    ("reference", "texts", "needed"),
    [
        ("ks.cfg", {"ks.cfg": "liveimg --url=http://head1/storage/root.img"}, "root.img"),
        ("/storage/preseed", {"preseed": "d-i live-installer/net-image string http://h/my%20root"}, "my root"),
        ("a.ipxe", {"a.ipxe": "chain b.ipxe", "b.ipxe": "chain a.ipxe\ninitrd root.img"}, "root.img"),
        ("boot/menu", {"boot/menu": "kernel vmlinuz"}, "boot/vmlinuz"),
        ("boot/menu", {"boot/menu": "initrd initrd-${arch}.img"}, "boot/initrd-arm.img"),
        ("boot/menu", {"boot/menu": "initrd ../images/root"}, "images/root"),
        ("/pxe/pxelinux.cfg/default", {"pxe/pxelinux.cfg/default": "KERNEL vmlinuz"}, "pxe/vmlinuz"),
        ("ks.cfg", {"ks.cfg": "liveimg --url=http://h/root-{{ version }}.img"}, "root-9.img"),
        ("ks.cfg", {"ks.cfg": "liveimg --url=http://h/root-<%= version %>.img"}, "root-9.img"),
        ("ks.cfg", {"ks.cfg": "liveimg --url=<head[base_url]>/root-<attributes[os]>.img"}, "root-9.img"),
        ("ks.cfg", {"ks.cfg": "wget http://h/root-`uname -m`.img"}, "root-x86_64.img"),
        ("ks.cfg", {"ks.cfg": "wget http://h/root.{img,sig}"}, "root.img"),
        ("ks.cfg", {"ks.cfg": "wget http://h/part[1-3].img"}, "part2.img"),
        ("a.ipxe", {"a.ipxe": "initrd http://h/ro\\\r\not.img"}, "root.img"),
        ("a.ign", {"a.ign": r'{"contents": "[Image]\nroot.img\n"}'}, "root.img"),
        ("/tree/", {"tree/a/b/10.0.0.1-kickstart": "liveimg /root.img"}, "root.img"),
        ("/hosts/${mac}", {"hosts/aa-bb": "initrd /images/root"}, "images/root"),
        ("/storage/.private/ks", {".private/ks": "liveimg /root.img"}, "root.img"),
        ("/seed/", {"seed/anything": "uri: http://h/root.img"}, "root.img"),
        ("/tree/", {"tree/EFI/BOOT/grub.cfg": "initrd /root.img"}, "root.img"),
        ("ks.cfg", {"ks.cfg": "root.img".rjust(2 * MAX_SCRIPT_SIZE)}, "root.img"),
    ],
    ids=lambda value: str(value)[:20],
)
async def test_a_referenced_text_file_refers_to_files(
    setup: FilesSetup, store: MemoryFiles, reference: str, texts: dict[str, str], needed: str
) -> None:
    for path, text in texts.items():
        store.put(path, text.encode())
    store.put(needed, BINARY)
    assert needed in await setup.unused()
    setup.references.filenames.add(reference)
    assert await setup.unused() == ["unused"]
    assert [use.through for use in await setup.all_references.uses(needed)] == [tuple(texts)]


@pytest.mark.parametrize(
    ("path", "content"),
    [
        ("tree/ks.cfg", b"unused".rjust(MAX_FILE_SIZE + 1)),
        ("tree/ks.cfg", b"\0 unused"),
        ("tree/usr/share/README", b"unused"),
    ],
    ids=["large", "binary", "deep in a large tree"],
)
async def test_other_files_refer_to_nothing(setup: FilesSetup, store: MemoryFiles, path: str, content: bytes) -> None:
    store.put(path, content)
    for number in range(MAX_SMALL_TREE):
        store.put(f"tree/Packages/{number}.rpm", BINARY)
    setup.references.filenames.add("/tree/")
    assert await setup.unused() == ["unused"]


async def test_a_variable_does_not_keep_the_directories_above_its_text_file(setup, store):
    store.put("www/ks/node.ks", b"echo $name {{ name }}")
    store.put("www/old.img", BINARY)
    setup.references.filenames.add("www/ks/node.ks")
    assert await setup.unused() == ["unused", "www/old.img"]


async def test_a_text_file_is_followed_through_a_link(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("v2/menu", b"kernel vmlinuz")
    store.put("v2/vmlinuz", BINARY)
    store.symlinks = {"current": "v2"}
    setup.references.filenames.add("current/menu")
    assert await setup.unused() == ["unused"]


@pytest.mark.parametrize(
    ("text", "link", "target"),
    [(b"kernel vmlinuz", "boot/vmlinuz", "kernels/v2"), (b"kernel ./current/v2", "boot/current", "kernels")],
)
async def test_a_text_file_names_a_link_beside_it(setup, store, text, link, target):
    store.put("boot/menu", text)
    store.put("kernels/v2", BINARY)
    store.symlinks = {link: target}
    setup.references.filenames.add("boot/menu")
    assert await setup.unused() == ["unused"]


@pytest.mark.release
async def test_the_chains_of_many_kickstart_files_need_little_memory(setup, store):
    common = "\n".join(["root.img", *(f"word{number}" for number in range(60))])
    store.put("kernel", b"chain /hosts/*.ks")
    store.put("root.img", BINARY)
    for number in range(500):
        store.put(f"hosts/{number}.ks", f"network --hostname=node{number}\n{common}".encode())
    tracemalloc.start()
    try:
        chains = [use.through for use in await setup.all_references.uses("root.img")]
        assert tracemalloc.get_traced_memory()[1] < 8 * 2**20
    finally:
        tracemalloc.stop()
    assert sorted(chains) == sorted(("kernel", f"hosts/{number}.ks") for number in range(500))


async def test_a_dropped_name_counts_for_min_age_also_after_a_restart(store: MemoryFiles) -> None:
    def start(before: FilesSetup) -> FilesSetup:
        return FilesSetup(store, before.references, before.clock, before.live, text_state=before.text_state)

    setup = FilesSetup(store, SetReferences({"image", "initramfs", "kernel"}))
    setup.set(min_age=HOUR)
    store.put("kernel", b"initrd unused")
    await setup.wait(2 * HOUR)
    assert await setup.unused() == []
    store.put("kernel", b"initrd other")
    setup = start(setup)
    end = rfc3339(setup.clock.now() + timedelta(seconds=HOUR))
    assert await setup.kept() == {"unused": f"a text file named it. It is kept until {end} (files.min_age)"}
    await setup.wait(HOUR - 1)
    setup = start(setup)
    assert await setup.unused() == []
    await setup.wait(1)
    assert await setup.unused() == ["unused"]


async def test_a_released_text_file_keeps_its_files(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("ks.cfg", b"unused")
    setup.references.recent = {"ks.cfg": "a backup was restored"}
    assert set(await setup.kept()) == {"ks.cfg", "unused"}


async def test_a_text_file_that_is_referenced_during_the_removal_keeps_its_files(
    setup: FilesSetup, store: MemoryFiles
) -> None:
    store.put("ks.cfg", b"unused")
    setup.references.then = {2: "ks.cfg"}
    assert (await setup.service.remove()).removed == []


async def test_a_whole_chain_comes_back_from_the_trash(setup: FilesSetup, store: MemoryFiles) -> None:
    store.put("boot/menu", b"chain next")
    store.put("boot/next", b"initrd /unused")
    assert len((await setup.service.remove(force=True)).removed) == 3
    setup.references.filenames.add("boot/menu")
    assert await setup.service.trash.empty() == ([], [])
    assert {"boot/menu", "boot/next", "unused"} <= store.files.keys()


@pytest.mark.parametrize("limit", ["in a row", "MiB", pytest.param("different words", marks=pytest.mark.release)])
async def test_beyond_a_limit_nothing_is_unused(setup: FilesSetup, store: MemoryFiles, limit: str) -> None:
    if limit == "in a row":
        store.put("kernel", b"n0")
        for number in range(MAX_DEPTH + 1):
            store.put(f"n{number}", f"n{number + 1}".encode())
    elif limit == "MiB":
        store.put("hosts/first", b"x".rjust(MAX_SCRIPT_SIZE))
        for number in range(MAX_TOTAL_SIZE // MAX_SCRIPT_SIZE):
            store.link("hosts/first", f"hosts/{number}")
    else:
        for number in range(MAX_WORDS // 100_000 + 1):
            store.put(f"hosts/{number}", " ".join(f"{number}_{word}" for word in range(100_000)).encode())
    setup.references.filenames.add("/hosts/")
    with pytest.raises(Unavailable, match=limit):
        await setup.unused()


@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"], ids=["LF", "CRLF", "CR"])
@pytest.mark.parametrize("place", ["file", "field"])
async def test_a_comment_ends_with_its_line(setup: FilesSetup, store: MemoryFiles, place: str, end: str) -> None:
    script = f"#!ipxe{end}# The nodes{end}chain http://head/next{end}"
    store.put("next", f"#!ipxe{end}initrd http://head/ro\\{end}ot.img{end}".encode())
    store.put("root.img", BINARY)
    if place == "file":
        store.put("a.ipxe", script.encode())
        setup.references.filenames.add("a.ipxe")
    else:
        setup.references.others.append(Record(Kind.BOOTCONFIG, "boot", 1, {"cmdline": script}, "boot"))
    assert await setup.unused() == ["unused"]
    assert await setup.kept() == {}
