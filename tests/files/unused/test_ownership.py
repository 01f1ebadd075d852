"""A cleanup takes only the agent's files."""

import json
import os
import shutil
from dataclasses import replace

import pytest

from agent.config import FilesConfig, LiveConfig, load
from agent.copies.local.stored_readings import READINGS_FILE
from agent.files.references.roots.host_files import HostReferences
from agent.files.references.roots.released_names import list_releases
from agent.files.references.store_owner import StoreOwner, find_store_owner
from tests.files.unused.ownership_site import (
    REMOVE,
    UNUSED,
    clean_up,
    delete,
    list_unmanaged,
    register,
    retire_upload,
    scrub,
    set_clock_to_now,
    site_store,
    upload,
)
from tests.support.agents.daemon import ROOT
from tests.support.agents.image_site import DAY
from tests.support.machine.permissions import bound_by_modes, forbidden
from tests.support.machine.store_files import put

KERNEL = bytes(0x202) + b"HdrS"


@pytest.fixture
async def head(tmp_path):
    async with site_store(tmp_path) as head:
        yield head


def as_trial(head):
    head.live.mode = replace(head.live.mode, own_store=head.store)


def as_complete(head):
    head.set("files", records_complete=True)


def as_tftp_root(head):
    as_trial(head)
    as_complete(head)
    head.set("files", scan_also=(str(head.store),))


def below_tftp_root(head):
    as_complete(head)
    head.set("files", scan_also=(str(head.directory),))


def linked_from_tftp_root(head):
    as_trial(head)
    (head.directory / "srv/tftp").mkdir(parents=True)
    (head.directory / "srv/tftp/images").symlink_to(head.store)


@pytest.mark.quick_cases(3)
@pytest.mark.parametrize(
    ("arrange", "is_own"),
    [
        (lambda _: None, False),
        (as_trial, True),
        (as_tftp_root, False),
        (as_complete, True),
        (below_tftp_root, False),
        (linked_from_tftp_root, True),
    ],
)
async def test_only_in_its_own_store_a_cleanup_takes_a_dropped_file(head, arrange, is_own):
    arrange(head)
    head.write("dropped.iso")
    retired = await retire_upload(head)
    assert await list_unmanaged(head) == (set() if is_own else {"dropped.iso"})
    assert await clean_up(head, "?force=1") == ({retired, "dropped.iso"} if is_own else {retired})


async def test_a_store_below_a_tftp_root_that_cannot_be_listed_is_the_sites(tmp_path):
    with bound_by_modes():
        async with site_store(tmp_path) as head:
            head.set("files", records_complete=True, scan_also=(str(tmp_path),))
            head.write("pxelinux.0")
            tmp_path.chmod(0o311)
            try:
                assert await clean_up(head) == set()
            finally:
                tmp_path.chmod(0o755)


@pytest.mark.parametrize(
    ("platform", "root", "is_platform_store"),
    [
        ("storage.path = /srv/store", "", True),
        ("storage.path = /srv/store", "root = /srv/store", True),
        ("storage.path = /srv/store", "root = /srv", False),
        ("storage.path = /srv/store", "root = /data", False),
        ("storage.path = /srv/store\nprose", "root = /data", False),
        ("storage.path = /srv/store", f"root = {FilesConfig().root}", False),
        ("", "", True),
        ("use = config:other.ini", "", True),
        ("use = config:other.ini", "root = /data", False),
    ],
)
def test_only_evidence_makes_a_store_the_platforms(tmp_path, platform, root, is_platform_store):
    base = put(tmp_path, "base.ini", f"[app:main]\n{platform}\n")
    text = f"[head]\nuid = {'a' * 32}\nbase_ini = {base}\n[files]\n{root}\n"
    assert load(tmp_path / "head-agent.ini", {}, text).is_platform_store is is_platform_store


@pytest.mark.parametrize(
    ("settings", "owner"),
    [
        ("", StoreOwner.SITE),
        ("platform_url = https://elsewhere/api/v1", StoreOwner.SITE),
        ("records_complete = yes", StoreOwner.AGENT),
    ],
)
def test_the_default_store_of_a_head_without_the_platform_is_the_sites(tmp_path, settings, owner):
    text = f"[head]\nuid = {'a' * 32}\nbase_ini = {tmp_path}/none\n[files]\n{settings}\n"
    live = LiveConfig(load(tmp_path / "head-agent.ini", {}, text))
    assert find_store_owner(live, HostReferences()) is owner


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("with_checksum", [True, False])
async def test_a_registered_file_goes_with_its_object_unless_it_has_changed(head, with_checksum):
    for name in ("same", "rebuilt", "replaced"):
        head.write(f"images/{name}.img")
        await register(head, name, f"images/{name}.img", with_checksum=with_checksum)
    await delete(head, "same", "rebuilt", "replaced")
    (head.store / "images/same.img").chmod(0o640)
    head.write("images/rebuilt.img", 2)
    shutil.copy2(head.store / "images/replaced.img", head.store / "new")
    (head.store / "new").rename(head.store / "images/replaced.img")
    await head.restart()
    await scrub(head)
    assert await clean_up(head) == {"images/same.img"}
    assert await list_unmanaged(head) == {"images/rebuilt.img", "images/replaced.img"}


async def test_a_build_that_has_replaced_a_registered_file_is_the_sites(head):
    head.write("gpu.img")
    await register(head, "gpu", "gpu.img")
    head.write("gpu.img", 2)
    await scrub(head)
    await delete(head, "gpu")
    assert await list_unmanaged(head) == {"gpu.img"}


async def test_reading_a_file_does_not_make_it_the_agents(head):
    head.write("gpu.img")
    await register(head, "gpu", "gpu.img", with_checksum=False)
    await delete(head, "gpu")
    head.write("gpu.img", 2)
    head.write("dropped.iso")
    unknown = f"gpu.content.{'0' * 8}.{'0' * 16}"
    head.write(unknown)
    for name in ("gpu.img", "dropped.iso", unknown):
        await head.agent.copies.own.read(name)
    await scrub(head)
    assert await list_unmanaged(head) == {"gpu.img", "dropped.iso", unknown}


async def test_a_file_that_a_text_or_a_command_line_has_named_stays_the_sites(head):
    head.write("driver.img")
    await head.add_bootconfig("install", cmdline="inst.dd=http://head1/driver.img")
    await scrub(head)
    await head.data("DELETE", "/bootconfig/install")
    await scrub(head)
    assert await list_unmanaged(head) == {"driver.img"}


@pytest.mark.parametrize("is_registered", [False, True])
async def test_a_file_url_does_not_change_whose_file_it_is(head, is_registered):
    head.write("dvd.iso")
    await head.data("POST", "/repos", {"name": "local", "urls": [f"file://{head.store}/dvd.iso"]})
    await scrub(head)
    if is_registered:
        await register(head, "dvd", "dvd.iso", with_checksum=True)
        await delete(head, "dvd")
    await head.agent.copies.own.read("dvd.iso")
    await head.data("DELETE", "/repo/local")
    await scrub(head)
    assert await clean_up(head) == ({"dvd.iso"} if is_registered else set())


@pytest.mark.parametrize("fields", [{}, {"is_only_in_urls": False}], ids=["0.17.0", "0.17.0 and 0.18.0"])
async def test_an_older_note_of_a_file_url_is_no_registration(head, fields):
    head.write("dvd.iso")
    await head.data("POST", "/repos", {"name": "local", "urls": [f"file://{head.store}/dvd.iso"]})
    await scrub(head)
    await head.stop()
    notes = json.loads((head.state / READINGS_FILE).read_text())
    del notes["dvd.iso"]["is_only_in_urls"]
    notes["dvd.iso"] |= fields
    (head.state / READINGS_FILE).write_text(json.dumps(notes))
    await head.restart()
    await scrub(head)
    await head.data("DELETE", "/repo/local")
    await scrub(head)
    assert await clean_up(head) == set()
    assert await list_unmanaged(head) == {"dvd.iso"}


async def test_an_upload_goes_although_it_has_changed_or_was_in_the_trash(head):
    retired = await retire_upload(head)
    head.write(retired, 2)
    assert await clean_up(head) == {retired}
    await scrub(head)
    await head.data("POST", "/head/files/restore", {"filenames": [retired]})
    assert await clean_up(head) == {retired}


async def test_only_the_agents_unfinished_transfers_go(head):
    ours = {f".upload-{'a' * 32}-{'b' * 16}.part", f".fetch-{'a' * 16}-{'b' * 16}-{'c' * 16}.part"}
    theirs = {"el9.iso.part", ".el9.iso.Xa81Qz", f"backup/.upload-{'a' * 32}.part"}
    for name in ours | theirs:
        head.write(name)
    plan = await head.data("GET", "/database/clean")
    assert {action["target"] for action in plan["actions"] if action["kind"] == "upload"} == ours
    assert await clean_up(head) == ours
    assert await list_unmanaged(head) == theirs


async def test_a_hard_link_of_the_site_keeps_a_retired_file(head):
    retired = await retire_upload(head)
    (head.store / "golden.img").hardlink_to(head.store / retired)
    listing = await head.answer("GET", UNUSED)
    assert listing["data"] == []
    assert listing["meta"]["unmanaged"]["files"] == 2
    assert listing["meta"]["unmanaged"]["bytes"] == (head.store / retired).stat().st_blocks * 512


async def test_in_a_tftp_root_a_registered_file_may_be_a_boot_loader(head):
    as_tftp_root(head)
    files = {"ipxe.efi": b"\0loader", "ipxe.lkrn": KERNEL, "vmlinuz": KERNEL}
    (head.store / "ipxe.0").symlink_to("ipxe.lkrn")
    for number, (name, content) in enumerate(files.items()):
        put(head.store, name, content)
        await register(head, f"i{number}", name, with_checksum=False)
    retired = await upload(head, "old", b"\0of no known kind")
    await delete(head, "i0", "i1", "i2", "old")
    assert await clean_up(head) == {"vmlinuz", retired}


async def test_a_prune_promises_no_space_of_a_loader(tmp_path):
    async with site_store(tmp_path, live=0) as head:
        as_tftp_root(head)
        put(head.store, "memtest.efi")
        await head.add_image("memtest", content={"filename": "memtest.efi"})
        await head.wait(DAY)
        assert (await head.data("GET", "/head/files/usage"))["unused_images"] == {"files": 0, "bytes": 0}


@pytest.mark.release
@pytest.mark.room
@pytest.mark.fetched("boot-loaders")
async def test_the_boot_loaders_of_debian_survive_the_timer(head):
    as_tftp_root(head)
    retired = await retire_upload(head)
    patterns = ("PXELINUX/*", "SYSLINUX.EFI/*/*", "syslinux/modules/*/*", "ipxe/*", "shim/*.efi*")
    patterns += ("grub/*-signed/*.signed", "grub/*/*.mod", "grub/*/*.lst", "../share/grub/*.pf2")
    patterns += ("../share/locale/de/*/grub.mo",)
    loaders = []
    for number, pattern in enumerate(patterns):
        found = [path for path in (ROOT / "build/boot-loaders/lib").glob(pattern) if not path.is_symlink()]
        assert found, pattern
        for path in found:
            loaders.append(put(head.store, f"{number}/{path.parent.name}/{path.name}", path.read_bytes()))

    assert (await head.ctl("files", "rm", "--yes")).returncode == 0
    assert not (head.store / retired).exists()
    assert [path for path in loaders if not path.exists()] == []
    assert (await head.ctl("files", "rm", "--yes", "3/ipxe/undionly.kpxe")).returncode == 0
    assert not (head.store / "3/ipxe/undionly.kpxe").exists()


# --- Records that go back ---


async def restore(head, backup):
    await head.data("POST", "/database/restore", {"name": backup["name"]})


async def let_releases_expire(head):
    for _ in range(2):
        head.clock.move(8 * DAY)
        await head.unused()
        await scrub(head)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("restarts", [False, True])
async def test_the_files_whose_objects_a_restore_has_taken_are_the_sites(head, restarts):
    as_trial(head)
    backup = await head.data("POST", "/database/backups")
    uploaded = await upload(head, "gpu")
    head.write("el9.img")
    await register(head, "el9", "el9.img")
    retired = await retire_upload(head)
    await restore(head, backup)
    await scrub(head)
    await let_releases_expire(head)
    if restarts:
        await head.restart()
    assert await clean_up(head) == {retired}
    assert await list_unmanaged(head) == {uploaded, "el9.img"}


@pytest.mark.parametrize("is_restored", [True, False])
async def test_a_head_that_missed_the_releases_tells_a_restore_from_a_deletion(head, is_restored):
    backup = await head.data("POST", "/database/backups")
    uploaded = await upload(head, "gpu")
    head.clock.move(60)
    await (restore(head, backup) if is_restored else head.data("DELETE", "/image/gpu"))
    for _ in range(2):  # Its scrubber does not run.
        head.clock.move(8 * DAY)
        await head.unused()
    assert await list_releases(head.records) == []
    assert await clean_up(head) == (set() if is_restored else {uploaded})


@pytest.mark.release
async def test_such_a_file_is_the_agents_again_once_an_object_has_let_it_go(head):
    set_clock_to_now(head)
    backup = await head.data("POST", "/database/backups")
    uploaded = await upload(head, "gpu")
    await restore(head, backup)
    await scrub(head)
    head.set("files", min_age=60.0)
    await register(head, "again", uploaded)
    await delete(head, "again")
    head.set("files", min_age=0.0)
    await let_releases_expire(head)
    assert await clean_up(head) == {uploaded}


async def test_an_upload_that_the_state_does_not_know_is_the_sites(head):
    as_trial(head)
    first = await upload(head, "gpu")
    await head.stop()
    snapshot = shutil.copytree(head.state, head.directory / "snapshot", symlinks=True)
    await head.restart()
    newest = await upload(head, "gpu", b"hsqs\0newer", "set")
    await head.stop()
    shutil.rmtree(head.state)
    snapshot.rename(head.state)
    await head.restart()
    await scrub(head)
    assert await clean_up(head) == set()
    assert await list_unmanaged(head) == {newest}
    assert (head.store / first).exists()


async def test_the_build_that_was_undone_goes(head):
    first = await upload(head, "gpu")
    second = await upload(head, "gpu", b"hsqs\0newer", "set")
    assert (await head.ctl("images", "set", "gpu", "--content", str(head.store / first))).returncode == 0
    await scrub(head)
    assert await clean_up(head) == {second}


async def test_the_readings_of_the_last_release_show_what_objects_had(head):
    head.write("el8.img")
    await register(head, "el8", "el8.img")
    retired = await retire_upload(head)
    await delete(head, "el8")
    await let_releases_expire(head)
    await head.stop()
    readings = json.loads((head.state / READINGS_FILE).read_text())
    for reading in readings.values():
        del reading["named_in"], reading["lost_by"]
    (head.state / READINGS_FILE).write_text(json.dumps(readings))
    await head.restart()
    await scrub(head)
    assert await clean_up(head) == {retired, "el8.img"}


# --- The guards ---


def put_isos(head, count=30):
    for number in range(count):
        head.write(f"isos/{number}.iso")


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("arrange", [lambda _: None, as_tftp_root])
async def test_the_files_of_the_site_do_not_dilute_the_guard(tmp_path, arrange):
    async with site_store(tmp_path, live=3) as head:
        arrange(head)
        put_isos(head)
        await scrub(head)
        await delete(head, "live0", "live1")
        refusal = await head.answer("DELETE", UNUSED, status=409)
        assert refusal["code"] == "suspicious"
        assert "2 of 3 files would go, not counting 30 " in refusal["reason"]
        assert (await head.ctl("files", "rm", "--yes")).returncode == 1
        assert (await head.ctl("files", "rm", "--yes", "live0.img", "live1.img")).returncode == 0


async def test_the_files_that_something_keeps_count(tmp_path):
    async with site_store(tmp_path, live=3) as head:
        put_isos(head)
        head.set("files", keep=("isos",))
        await scrub(head)
        await delete(head, "live0", "live1")
        assert await clean_up(head) == {"live0.img", "live1.img"}


async def test_a_removal_that_names_files_of_the_site_takes_them_and_counts_all_files(head):
    put_isos(head)
    for name in ("el8/pxelinux.0", "el8/vmlinuz", "el8/initrd"):
        put(head.store, name)
    assert len(await head.data("POST", f"{REMOVE}?recursive=1", {"filenames": ["el8"]})) == 3
    assert len(await head.data("POST", REMOVE, {"filenames": ["isos/0.iso"]})) == 1
    refusal = await head.answer("POST", f"{REMOVE}?recursive=1", {"filenames": ["isos"]}, status=409)
    assert refusal["code"] == "suspicious"


async def test_without_objects_only_a_cleanup_in_a_store_of_the_site_needs_no_force(tmp_path):
    async with site_store(tmp_path, live=0) as head:
        put(head.directory, "srv/tftp/pxelinux.cfg/default", "APPEND a=http://head1/a.img b=http://head1/b.img\n")
        for name in ("a.img", "b.img", "dropped.iso"):
            head.write(name)
        retired = await retire_upload(head)
        await head.answer("POST", REMOVE, {"filenames": ["dropped.iso"]}, status=409)
        await head.answer("POST", f"{REMOVE}?overrule=1", {"filenames": ["a.img"]}, status=409)
        mode = head.live.mode
        as_trial(head)
        await head.answer("DELETE", UNUSED, status=409)
        head.live.mode = mode
        assert (await head.ctl("files", "rm", "--yes")).returncode == 0
        assert not (head.store / retired).exists()


async def test_a_cleanup_with_nothing_to_take_succeeds_whatever_it_cannot_read(tmp_path):
    with bound_by_modes():
        async with site_store(tmp_path) as head:
            menu = put(head.directory, "srv/tftp/pxelinux.cfg/default", "LABEL a\n")
            head.write("dropped.iso")
            with forbidden(menu), forbidden(put(head.store, "private.img")):
                assert (await head.ctl("files", "rm", "--yes")).returncode == 0
                assert await clean_up(head) == set()
                assert (await head.ctl("files", "rm", "--yes", "private.img")).returncode == 3
                await retire_upload(head)
                await head.answer("DELETE", UNUSED, status=409)


@pytest.mark.parametrize(
    ("name", "status"),
    [("builds", 0), ("builds/", 0), ("biulds", 3), ("latest", 3), ("fifo", 3), (".trash", 3), ("private", 3)],
)
@pytest.mark.quick_cases(3)
async def test_only_an_existing_directory_with_nothing_to_take_is_a_success(tmp_path, name, status):
    with bound_by_modes():
        async with site_store(tmp_path) as head:
            await head.data("DELETE", UNUSED)
            put(head.store, "builds/old/.hidden")
            (head.store / "latest").symlink_to("builds")
            os.mkfifo(head.store / "fifo")
            with forbidden(put(head.store, "private/a.img").parent):
                assert (await head.ctl("files", "rm", "--recursive", name, "--yes")).returncode == status
