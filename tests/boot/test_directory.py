"""The boot directory on a real disk, and the findings about each of its states."""

import asyncio
import hashlib
import json
import os
import resource
import shutil
import subprocess
import threading
from contextlib import asynccontextmanager, suppress
from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from agent.base.disks.acls import read_acl
from agent.base.errors import Unavailable
from agent.base.jobs.loops import Loops
from agent.boot.findings import PATIENCE, boot_checks, check_outcome
from agent.boot.keeper import INTERVAL, BootDisk, BootKeeper
from agent.boot.metrics import boot_metrics
from agent.boot.plan import BootCause, BootProblem, is_as_written
from agent.boot.survey import SetSurvey
from agent.boot.unbootable import MAX_ISO_PADDING
from agent.boot.web_access import admit_command
from agent.config import Config, FilesConfig, LiveConfig
from agent.config.lookups import read_local_users
from agent.config.sections import BootConfig
from agent.ctl.commands.objects.bootconfigs.listing import BootconfigList, bootconfig_list
from agent.records.record import Kind
from agent.records.record_store import Delete, Put
from agent.tls.cluster_members import ClusterMembers, Head
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_store import MemoryStore
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS

MIN_AGE = Config().files.min_age
ON_ITS_WAY, DAMAGED = BootProblem(BootCause.AWAITED, "is on its way"), BootProblem(BootCause.FILE, "is damaged")

UNREAD = BootProblem(BootCause.AWAITED, "is not verified yet")
PAGE = b"<html>\r\n<head><title>404 Not Found</title></head>"


class Records(MemoryStore):
    """Records that can be old, or unreadable."""

    has_quorum, is_readable = True, True

    async def list_records(self, kind):
        if not self.is_readable:
            raise Unavailable("the database is damaged")
        return await super().list_records(kind)


class Site:
    """A head with the boot configuration `compute`. `faults` stands for the copies."""

    def __init__(self, place):
        self.root, self.store, self.link = place / "boot", place / "store", place / "boot/compute"
        self.store.mkdir()
        self.records, self.clock, self.faults, self.asked = Records(), StillClock(), {}, asyncio.Event()
        self.own = set()
        """The files that the head has written itself."""
        self.is_witness = False

    @asynccontextmanager
    async def running(self):
        async def find_faults(filenames):
            if "kernel.2" in filenames:
                self.asked.set()
            return self.faults

        async def make_readable(filename):
            if filename in self.own:
                (self.store / filename).chmod(0o644)
            return filename in self.own

        live = LiveConfig(Config(files=FilesConfig(root=self.store)))
        self.disk = disk = BootDisk(DISKS, self.root, live, self.clock)
        self.keeper = BootKeeper(
            self.disk, self.records, find_faults, make_readable, lambda: self.is_witness, live, self.clock
        )
        task = asyncio.create_task(self.keeper.run(Loops(DISKS)))
        try:
            yield self
        finally:
            task.cancel()
            with suppress(asyncio.CancelledError):
                await task
            disk.close()

    async def put(self, number, name="compute", **fields):
        """Give a boot configuration the files kernel.NUMBER and initramfs.NUMBER."""
        files = {part: {"filename": f"{part}.{number}"} for part in ("kernel", "initramfs")}
        for file in files.values():
            if not (path := self.store / file["filename"]).exists():
                path.write_text(path.name)
                path.chmod(0o644)
        await self.records.commit(Put(Kind.BOOTCONFIG, name, {"name": name, **files, **fields}, name))

    async def findings(self):
        """Run a round. The directories of pytest are closed to other users, which does not count."""
        outcome = await self.keeper.look()
        ours = [path for path in outcome.update.closed if path in (self.root, self.store)]
        findings = check_outcome(replace_closed(outcome, ours), self.root)
        msgspec.json.encode([(str(one.detail), str(one.todo), one.items) for one in findings])
        return findings

    async def problems(self):
        return [(one.level, one.cause) for one in await self.findings() if one.level != "ok"]

    async def details(self):
        return [str(one.detail) for one in await self.findings()]

    def served(self):
        return [(self.link / part).read_text() for part in ("kernel", "initramfs")]

    def snapshot(self):
        return {path: (path.lstat().st_ino, path.lstat().st_ctime_ns) for path in self.root.rglob("*")}

    async def metrics(self):
        found = [sample async for metric in boot_metrics(self.keeper, self.clock) for sample in metric.samples]
        return {sample.labels.get("state", "ok"): sample.value for sample in found if sample.value}


def replace_closed(outcome, closed):
    return replace(outcome, update=replace(outcome.update, closed=closed))


@pytest.fixture
async def site(tmp_path):
    async with Site(tmp_path).running() as made:
        made.store.chmod(0o755)
        await made.put(1)
        assert await made.problems() == []
        yield made


async def test_a_set_with_the_script_of_0_5_0_is_still_served(site):
    current = site.link.resolve()
    script = (current / "boot.ipxe").read_text().replace("isset ${cw-no-reboot} || reboot\nexit 1\n", "reboot\n")
    targets = {part: os.readlink(current / part) for part in ("kernel", "initramfs")}
    content = json.dumps([script.replace(current.name, "\0" * 24), targets], sort_keys=True)
    old = current.rename(current.with_name(current.name[:8] + hashlib.sha256(content.encode()).hexdigest()[8:24]))
    (old / "boot.ipxe").write_text(script.replace(current.name, old.name))
    site.link.unlink()
    site.link.symlink_to(f".sets/{old.name}")

    assert await site.problems() == []

    assert site.link.resolve() == current != old
    assert is_as_written(old.name, (old / "boot.ipxe").read_text(), targets)
    assert (old / "kernel").read_text() == "kernel.1"


async def test_the_former_set_is_served_until_all_files_are_whole_and_stays_for_min_age(site):
    former, site.faults = site.link.resolve(), {"initramfs.2": ON_ITS_WAY}
    await site.put(2)
    assert await site.problems() == []
    site.clock.move(PATIENCE)
    assert await site.problems() == [("warning", "boot-file-awaited")]
    assert (site.served(), await site.metrics()) == (["kernel.1", "initramfs.1"], {"ok": 1, "former": 1})

    site.clock.move(2 * MIN_AGE)
    site.faults = {}
    assert (await site.problems(), site.served()) == ([], ["kernel.2", "initramfs.2"])
    site.clock.move(MIN_AGE - 1)
    await site.problems()
    assert (former / "kernel").read_text() == "kernel.1"
    reasons = {name: str(reason) for name, reason in (await site.disk.list_released()).items()}
    assert len(reasons) == 4
    assert reasons["kernel.2"] == "a boot set has it"
    assert reasons["kernel.1"].startswith("a former boot set has it. It is kept until 2030-")
    site.clock.move(1)
    await site.problems()
    assert not former.exists()
    assert set(await site.disk.list_released()) == {"kernel.2", "initramfs.2"}


async def test_the_next_round_is_due_when_the_former_set_expires(site):
    await site.put(2)
    await site.problems()
    pauses = []
    for seconds in (0, MIN_AGE - 1, 1):
        site.clock.move(seconds)
        pauses.append((await site.keeper._run_round()).seconds)
    assert pauses == [INTERVAL, 1, INTERVAL]


async def test_a_change_of_one_and_a_restart_rewrite_nothing_else(site):
    await site.put(1, "other", cmdline="a")
    await site.problems()
    before = site.snapshot()
    await site.put(1, "other", cmdline="b")
    async with site.running():
        await site.problems()
    after = site.snapshot()
    assert {path.name for path in before if before[path] != after[path]} <= {"other", ".sets"}


def relink(path, target):
    path.unlink()
    path.symlink_to(target)


@pytest.mark.parametrize(
    "harm",
    [
        lambda site: shutil.rmtree(site.root),
        lambda site: shutil.rmtree(site.root / ".sets"),
        lambda site: site.link.unlink(),
        lambda site: (site.link / "kernel").unlink(),
        lambda site: (site.link / "boot.ipxe").rename(site.link / ".boot.ipxe.new"),
        lambda site: (site.link / "boot.ipxe").write_bytes(b"#!ipxe\n\xff"),
        lambda site: (site.link / "boot.ipxe").chmod(0o600),
        lambda site: site.link.chmod(0o700),
        lambda site: (site.root / ".sets").chmod(0o700),
        lambda site: relink(site.link / "kernel", site.store / "initramfs.1"),
        lambda site: (site.link / "image").symlink_to(site.store / "kernel.1"),
        lambda site: relink(site.link, ".sets/" + "0" * 24),
        lambda site: site.link.rename(site.root / ".sets/.link.new"),
    ],
)
async def test_what_is_deleted_or_edited_by_hand_or_left_by_a_kill_is_repaired(site, harm):
    def look():
        return {path: (path.lstat().st_mode, path.is_file() and path.read_bytes()) for path in site.root.rglob("*")}

    before = look()
    harm(site)
    assert await site.problems() == []
    assert look() == before


@pytest.mark.parametrize("name", ["index.html", ".sets/notes", "compute/boot.ipxe~", "compute/image", "caf\udce9"])
async def test_a_directory_with_other_things_is_left_alone(site, name):
    (site.root / name).write_text("mine")
    before = site.snapshot()
    await site.put(2)
    assert await site.problems() == [("failed", "boot-foreign")]
    assert (site.snapshot(), await site.metrics()) == (before, {})


async def test_somebody_elses_link_to_a_set_is_not_removed(site):
    (site.root / "known-good").symlink_to(site.link.readlink())
    assert await site.problems() == [("failed", "boot-foreign")]
    assert (site.root / "known-good/kernel").read_text() == "kernel.1"


async def test_a_directory_that_leads_into_the_store_is_refused(site):
    (site.store / "boot").mkdir()
    shutil.rmtree(site.root)
    site.root.symlink_to(site.store / "boot")
    assert await site.problems() == [("failed", "boot-overlap")]
    assert not os.listdir(site.root)


async def test_a_script_that_cannot_be_written_is_a_failure_and_keeps_the_former_set(site):
    await site.put(2)
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        problems = await site.problems()
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert (problems, site.served()) == ([("failed", "boot-unwritable")], ["kernel.1", "initramfs.1"])
    assert (await site.problems(), site.served()) == ([], ["kernel.2", "initramfs.2"])


async def test_the_age_of_a_former_set_does_not_count_while_the_change_waits_for_the_disk(site):
    former, release = site.link.resolve(), threading.Event()
    hung = asyncio.create_task(site.disk.run(release.wait))
    await site.put(2)
    site.keeper.wake()
    await site.asked.wait()
    site.clock.move(MIN_AGE)
    release.set()
    await hung
    assert (await site.problems(), site.served()) == ([], ["kernel.2", "initramfs.2"])
    assert former.exists()


def hide_behind_odd_name(site):
    (site.store / "kernel.1").rename(odd := site.store / "caf\udce9")
    (site.store / "kernel.1").symlink_to(odd)
    odd.chmod(0o600)


@pytest.mark.parametrize(
    ("harm", "problem"),
    [
        (lambda site: site.faults.update({"kernel.1": DAMAGED}), ("failed", "boot-file")),
        (lambda site: (site.store / "kernel.1").unlink(), ("failed", "boot-file")),
        (lambda site: relink(site.store / "kernel.1", __file__), ("failed", "boot-file")),
        (lambda site: (site.store / "kernel.1").chmod(0o640), ("failed", "boot-file-private")),
        (hide_behind_odd_name, ("failed", "boot-file-private")),
        (lambda site: site.store.chmod(0o770), ("warning", "boot-closed")),
        (lambda site: site.root.chmod(0o700), ("warning", "boot-closed")),
        (lambda site: (shutil.rmtree(site.root), site.root.touch()), ("failed", "boot-unwritable")),
    ],
)
async def test_what_cannot_be_repaired_is_a_finding_at_once(site, harm, problem):
    harm(site)
    assert await site.problems() == [problem]


async def test_a_closed_store_is_a_warning_before_the_first_set(tmp_path):
    async with Site(tmp_path).running() as site:
        site.store.chmod(0o770)
        assert await site.problems() == [("warning", "boot-closed")]


async def test_the_private_files_of_a_new_set_are_opened_within_one_round(site):
    site.own = {"kernel.2", "initramfs.2", "unneeded"}
    for name in site.own:
        (site.store / name).write_text(name)
        (site.store / name).chmod(0o640)
    await site.put(2)
    await site.put(1, "other")

    outcome = await site.keeper.look()

    assert sorted(outcome.update.written) == ["compute", "other"]
    assert [state.problem for state in outcome.update.states] == [None, None]
    assert site.served() == ["kernel.2", "initramfs.2"]
    assert not (site.store / "unneeded").stat().st_mode & 0o004


@pytest.mark.programs("setfacl")
@pytest.mark.parametrize(
    ("mode", "acl"),
    [(0o770, None), (0o700, None), (0o770, "u:77:x"), (0o770, "u:{web}:r"), (0o770, "u:{web}:x,m::rw")],
    ids=["closed", "owner only", "another user", "no search", "masked"],
)
async def test_a_closed_store_is_a_warning_until_the_printed_acl_admits_the_web_server(site, mode, acl):
    web = find_web_user()
    site.store.chmod(mode)
    if acl:
        subprocess.run(["setfacl", "-m", acl.format(web=web), site.store], check=True)
    assert await site.problems() == [("warning", "boot-closed")]

    subprocess.run(admit_command([site.store]).words, check=True)

    assert await site.problems() == []
    assert not site.store.stat().st_mode & 0o007


@pytest.mark.programs("setfacl")
async def test_the_printed_acl_gives_no_masked_group_its_access_back(site):
    find_web_user()
    subprocess.run(["setfacl", "-m", "g:77:rwx,m::rx,o::-", site.store], check=True)
    subprocess.run(admit_command([site.store]).words, check=True)
    assert site.store.stat().st_mode & 0o777 == 0o750


@pytest.mark.programs("setfacl")
@pytest.mark.parametrize(
    ("of_store", "of_files", "is_private"),
    [("x", "x", True), ("x", "r,m::x", True), ("x", "rX", False), ("x", "x,m::-", False), ("-", "-", False)],
)
async def test_an_acl_that_hides_a_file_from_an_admitted_web_server_holds_back_its_set(
    site, of_store, of_files, is_private
):
    web = find_web_user()
    site.store.chmod(0o755)
    (site.store / "secret").touch()
    await site.put(2, "other")
    subprocess.run(["setfacl", "-m", f"u:{web}:{of_store},d:u:{web}:{of_store}", site.store], check=True)
    hidden = [site.store / name for name in ("kernel.2", "initramfs.2", "secret")]
    subprocess.run(["setfacl", "-m", f"u:{web}:{of_files}", *hidden], check=True)
    await site.put(2)
    if is_private:
        assert await site.problems() == [("warning", "boot-file-private"), ("failed", "boot-file-private")]
        assert site.served() == ["kernel.1", "initramfs.1"]
        subprocess.run(str((await site.findings())[0].command), shell=True, check=True)
        assert read_acl(site.store / "secret").keys() > read_acl(site.store / "kernel.2").keys()
        await site.put(3)  # Its files get the default ACL.

    assert await site.problems() == []


def find_web_user():
    names = sorted(read_local_users().keys() & {"www-data", "nginx", "apache"})
    return names[0] if names else pytest.skip("this machine has no user of a web server")


async def test_a_set_in_force_gets_the_patience_of_a_new_one_to_be_verified_again(site):
    site.faults = {"kernel.1": UNREAD}  # As after a chown.
    assert await site.problems() == []
    assert await site.details() == ["0 of 1 boot sets are up to date, 1 not verified yet"]
    assert await site.metrics() == {"ok": 1, "unverified": 1}

    site.clock.move(PATIENCE)
    assert await site.problems() == [("warning", "boot-file-awaited")]
    assert await site.details() == ["nodes get an unverified boot set of compute (its kernel is not verified yet)"]

    site.faults = {}
    assert await site.details() == ["1 of 1 boot sets are up to date"]
    assert await site.metrics() == {"ok": 1, "current": 1}


@pytest.mark.parametrize(
    ("harm", "problem"),
    [
        (lambda site: site.faults.update({"initramfs.1": DAMAGED}), ("failed", "boot-file")),
        (lambda site: (site.store / "kernel.1").unlink(), ("warning", "boot-file-awaited")),
        (lambda site: (site.store / "kernel.1").write_text("x"), ("warning", "boot-file-awaited")),
        (lambda site: (site.store / "kernel.1").chmod(0o640), ("warning", "boot-file-awaited")),
        (lambda site: (site.store / "initramfs.1").unlink(), ("warning", "boot-file-awaited")),
        (lambda site: (site.link / "boot.ipxe").write_text("x"), ("warning", "boot-file-awaited")),
    ],
    ids=["corrupt", "missing", "overwritten", "private", "other missing", "script"],
)
async def test_an_awaited_file_hides_no_fault_of_the_set_in_force(site, harm, problem):
    site.faults = {"kernel.1": UNREAD, "initramfs.1": UNREAD}
    harm(site)
    assert await site.problems() == [problem]
    assert (await site.details())[0].startswith("nodes still get the faulty boot set of compute")
    assert await site.metrics() == {"ok": 1, "none": 1}


async def test_an_unverified_file_does_not_make_the_former_set_faulty(site):
    await site.put(2, cmdline="quiet ; shell")
    site.faults = {"kernel.1": UNREAD}
    assert await site.problems() == [("warning", "boot-cmdline")]
    assert (await site.details())[0].startswith("nodes still get the previous boot set of compute")

    site.faults = {"kernel.1": DAMAGED}
    assert await site.problems() == [("failed", "boot-cmdline")]


@pytest.mark.parametrize("harm", ["store/kernel.1", "boot/compute/boot.ipxe"])
async def test_a_refused_cmdline_keeps_the_former_set_whose_damage_is_noticed(site, harm):
    await site.put(2, cmdline="quiet ; shell")
    assert (await site.problems(), site.served()) == ([("warning", "boot-cmdline")], ["kernel.1", "initramfs.1"])
    (site.root.parent / harm).write_text("x")
    assert await site.problems() == [("failed", "boot-cmdline")]


async def test_a_cmdline_with_the_url_of_no_image_is_in_force_with_a_warning(site):
    await site.put(2, cmdline="root=live:${image-url}")
    assert (await site.problems(), site.served()) == ([("warning", "boot-no-image")], ["kernel.2", "initramfs.2"])
    await site.records.commit(Put(Kind.IMAGE, "i", {"name": "i", "content": {"filename": "kernel.1"}}, "i"))
    await site.put(2, cmdline="root=live:${image-url}", image="i")
    assert await site.problems() == []


async def test_a_link_in_the_store_is_resolved(site):
    (site.store / "kernel.2").symlink_to("kernel.1")
    await site.put(2)
    await site.problems()
    assert os.readlink(site.link / "kernel") == str(site.store.resolve() / "kernel.1")


async def test_nothing_is_removed_without_certain_records(site):
    site.records.is_readable = site.records.has_quorum = False
    await site.records.commit(Delete(Kind.BOOTCONFIG, "compute"))
    assert await site.problems() == [("warning", "boot-not-updated")]
    site.records.is_readable = True
    await site.problems()
    assert site.served() == ["kernel.1", "initramfs.1"]
    site.records.has_quorum = True
    await site.problems()
    assert os.listdir(site.root) == [".sets"]


def list_withdrawn(lines):
    return sorted(line["object"] for line in lines if line["event"] == "Boot set withdrawn")


async def test_the_journal_names_each_set_that_is_withdrawn_once(site):
    names = [f"rack{number:02}" for number in range(12)]
    with log_lines() as lines:
        await site.put(2)
        for name in names:
            await site.put(1, name)
        await site.problems()
        assert list_withdrawn(lines) == []

        await site.records.commit(*(Delete(Kind.BOOTCONFIG, name) for name in names))
        body = (await site.records.get(Kind.BOOTCONFIG, "compute")).body
        await site.records.commit(Put(Kind.BOOTCONFIG, "compute", {**body, "name": "renamed"}, "renamed"))
        await site.problems()
        site.clock.move(MIN_AGE)
        await site.problems()
    assert list_withdrawn(lines) == ["compute", *names]


async def test_a_disk_that_hangs_ends_the_good_state_and_not_the_search_for_unused_files(site):
    release = threading.Event()
    hung = asyncio.create_task(site.disk.run(release.wait))
    try:
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(site.keeper.look(), 0.1)
        site.clock.move(3 * INTERVAL)
        assert await site.metrics() == {}
        assert "kernel.1" in await site.disk.list_released()
    finally:
        release.set()
        await hung
    assert await site.problems() == []


KERNEL = bytes(0x202) + b"HdrS"


def make_squashfs(lacking):
    return (b"hsqs".ljust(28, b"\0") + b"\4".ljust(12, b"\0") + (100 + lacking).to_bytes(8, "little")).ljust(100, b"\0")


def make_bzimage(lacking, protocol=0x20F):
    header = (bytes(0x1F1) + b"\2\0\0\x64\0\0\0").ljust(0x202, b"\0") + b"HdrS" + protocol.to_bytes(2, "little")
    return header.ljust(3 * 512 + 100 * 16 - lacking, b"\0")


def make_iso(lacking):
    blocks = (17 + lacking // 2048).to_bytes(4, "little")
    descriptor = (b"\1CD001".ljust(80, b"\0") + blocks).ljust(128, b"\0") + (2048).to_bytes(2, "little")
    return bytes(16 * 2048) + descriptor.ljust(2048, b"\0")


async def roll_out(site, part, content, **fields):
    """Change to the files with the number 2. One of them is this private upload."""
    site.own = {f"{part}.2"}
    (site.store / f"{part}.2").write_bytes(content)
    (site.store / f"{part}.2").chmod(0o640)
    if part == "image":
        await site.records.commit(Put(Kind.IMAGE, "i", {"name": "i", "content": {"filename": "image.2"}}, "i"))
        fields["image"] = "i"
    await site.put(2, **fields)


@pytest.mark.parametrize(
    ("part", "content"),
    [
        ("image", make_squashfs(lacking=1)),
        ("image", make_iso(lacking=MAX_ISO_PADDING + 2048)),
        ("initramfs", make_squashfs(lacking=1)),
        ("initramfs", KERNEL),
        ("kernel", b"070701"),
        ("image", PAGE),
        ("kernel", PAGE),
        ("initramfs", PAGE),
        ("kernel", make_bzimage(lacking=16)),
    ],
    ids=[
        *("squashfs", "iso", "squashfs as initramfs", "kernel as initramfs", "cpio as kernel"),
        *("page as image", "page as kernel", "page as initramfs", "bzImage"),
    ],
)
async def test_a_new_file_that_cannot_boot_keeps_the_former_set_and_stays_private(site, part, content):
    await roll_out(site, part, content)
    assert await site.problems() == [("warning", "boot-file-unbootable")]
    assert site.served() == ["kernel.1", "initramfs.1"]
    assert not (site.store / f"{part}.2").stat().st_mode & 0o004


@pytest.mark.parametrize(
    ("part", "content"),
    [
        ("image", make_squashfs(lacking=0)),
        ("image", make_iso(lacking=MAX_ISO_PADDING)),
        ("image", KERNEL),
        ("image", b"070701"),
        ("kernel", b"\x1f\x8b\x08"),
        ("image", b'<?xml version="1.0"?><image/>'),
        ("image", b'{"message": "a descriptor"}'),
        ("image", b"<html>".ljust(257, b"\0") + b"ustar"),
        ("kernel", make_bzimage(lacking=15)),
        ("kernel", make_bzimage(lacking=-1500)),
        ("kernel", make_bzimage(lacking=1000, protocol=0x203)),
    ],
    ids=[
        *("squashfs", "iso without padding", "kernel as image", "cpio as image", "gzip as kernel"),
        *("xml", "json", "tar that begins like a page", "unfilled bzImage", "signed bzImage", "old bzImage"),
    ],
)
async def test_a_doubt_holds_back_no_set(site, part, content):
    await roll_out(site, part, content)
    assert await site.problems() == []
    assert (site.link / part).read_bytes() == content


@pytest.mark.parametrize("content", [b"070701", PAGE], ids=["cpio", "page"])
async def test_a_file_that_nodes_already_get_holds_back_no_other_change(site, content):
    (site.store / "kernel.1").write_bytes(content)
    await site.put(1, cmdline="quiet")
    assert await site.problems() == []
    assert "quiet" in (site.link / "boot.ipxe").read_text()


async def test_only_the_active_sets_with_a_corrupt_upload_are_withdrawn_until_its_repair(site):
    await site.put(3, "other")
    await site.put(2)
    site.faults = {"kernel.2": replace(DAMAGED, is_corrupt=True)}
    assert await site.problems() == [("warning", "boot-file")]
    assert site.served() == ["kernel.1", "initramfs.1"]

    site.faults["initramfs.1"] = replace(DAMAGED, is_corrupt=True)
    assert await site.problems() == [("failed", "boot-file")]
    assert sorted(os.listdir(site.root)) == [".sets", "other"]

    site.faults = {}
    assert await site.problems() == []
    assert site.served() == ["kernel.2", "initramfs.2"]


async def check_as_witness(site):
    site.is_witness = True
    (check,) = boot_checks(site.keeper, LiveConfig(Config(boot=BootConfig(directory=site.root))))
    return [finding.level for finding in (await check.run()).findings]


async def test_a_witness_withdraws_its_sets_and_removes_only_its_own_files(site):
    (notes := site.link.resolve() / "notes").write_text("mine")
    assert await check_as_witness(site) == ["ok"]
    assert os.listdir(site.root) == [".sets"]
    site.clock.move(MIN_AGE)
    assert await check_as_witness(site) == ["ok"]

    notes.unlink()
    await check_as_witness(site)
    site.clock.move(MIN_AGE)
    await check_as_witness(site)
    assert os.listdir(site.root / ".sets") == []


async def test_a_witness_needs_no_directory_but_reports_one_that_it_cannot_read(site):
    shutil.rmtree(site.root)
    assert await check_as_witness(site) == ["ok"]
    assert not site.root.exists()
    site.root.touch()
    assert await check_as_witness(site) == ["failed"]


@pytest.mark.parametrize("is_witness", [False, True])
async def test_a_head_without_a_directory_names_itself_unless_it_is_a_witness(site, is_witness):
    async def answer(*_, **__):
        return SimpleNamespace(status=200, data={"url": "http://other/boot"})

    heads = {"own": Head("key", "head1", witness=is_witness), "other": Head("key", version="1")}
    members = ClusterMembers("cluster", "own", heads, {}, 1)
    view = SimpleNamespace(statuses={})
    peers = SimpleNamespace(request=answer)
    survey = SetSurvey(None, site.records, lambda: members, lambda: view, peers, LiveConfig(Config()))

    (boot_set,) = await survey.survey()

    assert list(boot_set.without_directory) == ([] if is_witness else ["own"])
    listed = BootconfigList([], {}, {boot_set.uid: boot_set}, None)
    assert ("head1 has no boot directory, so it serves nothing." in bootconfig_list(listed)) is not is_witness
