"""A cleanup keeps what only DHCP, a boot loader or a name in another encoding refers to."""

from __future__ import annotations

import asyncio
import os
import subprocess

import pytest

from agent.files.unused.kept_names import LOADER_ENDINGS, MAX_LOADER_SIZE
from tests.support.agents.daemon import ROOT, configure, started
from tests.support.agents.image_site import DAY, image_site
from tests.support.machine.store_files import put
from tests.support.waiting import eventually

UNUSED = "/head/files/unused"
REMOVE = "/head/files/remove"
KERNEL = bytes(0x202) + b"HdrS"
LOADERS = (*(f"a/loader{ending}" for ending in LOADER_ENDINGS), "BOOTX64.EFI", "shim.efi.signed", "grub.efi.signed.sig")
LOADERS += ("undionly.kkkpxe", "powerpc-ieee1275/core.elf")


@pytest.fixture
async def head(tmp_path):
    """The store is the TFTP root, and only `old.img` is unused."""
    async with image_site(tmp_path) as head:
        await head.add_image("live", frozen=True)
        head.write("old.img")
        head.set("files", scan_also=(str(head.store),))
        yield head


def put_modules(head, count=30):
    return [str(put(head.store, f"bios/{number}.c32").relative_to(head.store)) for number in range(count)]


async def test_loaders_stay_and_every_answer_says_why(head):
    for name in LOADERS:
        put(head.store, name)

    listing = await head.answer("GET", UNUSED)
    assert [file["filename"] for file in listing["data"]] == ["old.img"]
    explained = {file["filename"] for file in listing["meta"]["kept"] if "boot loader" in file["reason"]}
    assert explained == set(LOADERS) - {"a/loader.pxe"}  # A menu may have that ending, and is kept as one.
    assert listing["meta"]["caveats"]["is_tftp_root"]
    assert (await head.data("GET", "/head/files/usage"))["unused_files"]["files"] == 1
    total = (await head.data("GET", "/head/files/usage/entries?directory=a"))["total"]
    assert (total["unused"], total["freed"]) == (0, 0)
    assert "boot loader" in total["reason"]
    assert [file["filename"] for file in await head.data("DELETE", UNUSED)] == ["old.img"]


async def test_kernels_large_files_and_other_names_go(head):
    others = {"vmlinuz-6.1.0": KERNEL, "vmlinuz.efi": KERNEL, "el9.0": b"hsqs", "a.efi.old": b"\0", "a.mo/b": b"\0"}
    for name, content in others.items():
        put(head.store, name, content)
    os.truncate(put(head.store, "large.efi"), MAX_LOADER_SIZE + 1)
    os.truncate(put(head.store, "largest.efi"), MAX_LOADER_SIZE)
    assert await head.unused() == {"old.img", "large.efi", *others}


async def test_only_a_store_in_a_tftp_root_has_loaders(head):
    put(head.store, "pxelinux.0")
    head.set("files", scan_also=(str(head.directory),))
    assert "pxelinux.0" not in await head.unused()
    head.set("files", scan_also=("/tftpboot",))
    assert "pxelinux.0" in await head.unused()


async def test_a_loader_keeps_the_target_of_its_link_and_its_hard_links(head):
    put(head.store, "syslinux/6.04")
    (head.store / "current").symlink_to("syslinux/6.04")
    (head.store / "pxelinux.0").symlink_to("current")
    (head.store / "ipxe.0").symlink_to(put(head.store, "ipxe.lkrn", KERNEL).name)
    (head.store / "ipxe.bin").hardlink_to(put(head.store, "ipxe.efi"))
    assert await head.unused() == {"old.img"}


async def test_loaders_do_not_dilute_the_guard(head):
    put_modules(head)
    head.write("gpu.img")
    plan = [{key: file[key] for key in ("filename", "modified")} for file in await head.data("GET", UNUSED)]
    for request in (("DELETE", UNUSED), ("POST", REMOVE, {"plan": plan})):
        refusal = await head.answer(*request, status=409)
        assert refusal["code"] == "suspicious"
        assert "2 of 3 files would go, not counting 30 " in refusal["reason"]


async def test_a_removal_that_names_loaders_takes_them_and_counts_all_files(head):
    modules = put_modules(head)
    for name in ("el8/pxelinux.0", "el8/vmlinuz", "el8/initrd"):
        put(head.store, name)
    assert len(await head.data("POST", f"{REMOVE}?recursive=1", {"filenames": ["el8"]})) == 3
    assert len(await head.data("POST", REMOVE, {"filenames": modules[:1]})) == 1
    assert (await head.answer("POST", f"{REMOVE}?recursive=1", {"filenames": ["bios"]}, status=409))[
        "code"
    ] == "suspicious"


async def test_a_prune_promises_no_space_of_a_loader(head):
    put(head.store, "memtest.efi")
    await head.add_image("memtest", content={"filename": "memtest.efi"})
    await head.wait(DAY)
    assert (await head.data("GET", "/head/files/usage"))["unused_images"] == {"files": 0, "bytes": 0}


@pytest.mark.release
@pytest.mark.room
@pytest.mark.fetched("boot-loaders")
async def test_the_boot_loaders_of_debian_survive_the_timer(head):
    """Only `memdisk` and iPXE's `.lkrn` are left out: they are kernels, which a menu names."""
    patterns = ("PXELINUX/*", "SYSLINUX.EFI/*/*", "syslinux/modules/*/*", "ipxe/*pxe", "ipxe/*.efi", "shim/*.efi*")
    patterns += ("grub/*-signed/*.signed", "grub/*/*.mod", "grub/*/*.lst", "../share/grub/*.pf2")
    patterns += ("../share/locale/de/*/grub.mo",)
    loaders = []
    for number, pattern in enumerate(patterns):
        found = [path for path in (ROOT / "build/boot-loaders/lib").glob(pattern) if not path.is_symlink()]
        assert found, pattern
        for path in found:
            loaders.append(put(head.store, f"{number}/{path.parent.name}/{path.name}", path.read_bytes()))

    assert (await head.ctl("files", "rm", "--yes")).returncode == 0
    assert not (head.store / "old.img").exists()
    assert [path for path in loaders if not path.exists()] == []
    assert (await head.ctl("files", "rm", "--yes", "3/ipxe/undionly.kpxe")).returncode == 0
    assert not (head.store / "3/ipxe/undionly.kpxe").exists()


@pytest.mark.release
@pytest.mark.programs("localedef")
@pytest.mark.parametrize(("charset", "going"), [("ISO-8859-1", set()), ("UTF-8", {"früher.img"})])
def test_only_in_a_utf8_locale_a_file_with_umlauts_is_unused(tmp_path, charset, going):
    subprocess.run(["localedef", "-i", "en_US", "-f", charset, tmp_path / "en_US"], check=True)
    config = configure(tmp_path)
    config.write_text(config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
    for name in ("live.img", "größe.img", "früher.img", "v2.img", "old.img"):
        put(tmp_path / "store", name)
    (tmp_path / "store/neueste-größe.img").symlink_to("v2.img")

    async def list_unused():
        for number, name in enumerate(("live.img", "größe.img", "neueste-größe.img")):
            await daemon.data("POST", "/images", {"name": f"i{number}", "content": {"filename": name}})
        return await eventually(lambda: daemon.answer("GET", UNUSED), lambda seen: "min_age" not in str(seen))

    with started(config, LOCPATH=str(tmp_path), LC_ALL="en_US", PYTHONUTF8="0") as daemon:
        assert daemon.heard() == {"READY": "1"}, daemon.log
        listing = asyncio.run(list_unused())
    assert {file["filename"] for file in listing["data"]} == {"old.img", *going}
    assert sum("iso8859-1" in file["reason"] for file in listing["meta"]["kept"]) == (0 if going else 3)
