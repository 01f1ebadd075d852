"""A directory that the agent may not write protects its files. Root makes each tree, with the umask 022."""

import asyncio
import os
import stat
import struct
import subprocess
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from agent import __version__
from agent.files.disk.dev_store import TrustingFileStore
from agent.files.failures import FailedRemoval
from agent.files.findings import check_scan
from agent.files.references.match.layout import MAX_SMALL_TREE
from agent.files.references.roots.host_files import HostFiles
from agent.files.references.texts.other_heads import OtherHeads
from agent.records.record import Kind, Record
from agent.tls.cluster_members import ClusterMembers, Head
from tests.files.disk.unprivileged_store import AGENT, as_agent, root
from tests.files.unused.root_owned import list_grants, put, raise_cap_lease
from tests.support.examples import scale_examples
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.peers import MemoryPeers
from tests.support.machine.disk_faults import covered, read_only
from tests.support.machine.disks import DISKS
from tests.support.machine.loop_disk import loop_disk
from tests.support.waiting import eventually

__all__ = ["root"]
pytestmark = pytest.mark.root

OTHER_USER = 4321


def sh(directory, script):
    subprocess.run(["bash", "-ec", f"umask 022; {script}"], cwd=directory, check=True)


@asynccontextmanager
async def agent(root, *referenced, cmdline="", other_heads=None, **keys):
    """A file service with the agent's rights. Nothing is young unless `min_age` says so. Its /etc is `.etc`."""
    store = TrustingFileStore(DISKS, root)
    boot = Record(Kind.BOOTCONFIG, "b" * 32, 1, {"cmdline": cmdline}, "boot")
    tables = HostFiles(DISKS, root / ".etc", root)
    site = FilesSetup(store, SetReferences(set(referenced), others=[boot]), other_heads=other_heads, host_files=tables)
    site.set(root=root, scan_also=(), **keys)
    try:
        with as_agent():
            raise_cap_lease()
            yield site.service
    finally:
        store.close()


async def plan(root, names, *referenced, overrule=False, **keys):
    async with agent(root, *referenced, **keys) as service:
        return (await service.remove(names, dry_run=True, recursive=True, overrule=overrule)).meta


def list_modes(top):
    paths = [top, *top.rglob("*")]
    return {path: (status.st_mode, status.st_uid, status.st_gid) for path in paths if (status := path.lstat())}


async def lasting(service):
    return await service.failures.list_lasting([])


async def test_a_live_mirror_fails_only_a_removal_that_names_it(root):
    put(root, "rocky/os/a.rpm", "rocky/KEY", "rocky/tmp/x", "secret/key")
    sh(root, "chmod 1777 rocky/tmp; chmod 600 secret/key")
    async with agent(root, "rocky/os") as service:
        nightly = await service.remove()
        assert sorted(file.filename for file in nightly.meta["kept"]) == ["rocky/KEY", "rocky/tmp/x", "secret/key"]
        assert not any(file.failed for file in nightly.meta["kept"])
        assert (nightly.removed, list_grants(nightly.meta), await lasting(service)) == ([], [], {})

        for name in ("rocky", "rocky/KEY"):
            meta = (await service.remove([name], recursive=True)).meta
            assert "rocky/KEY" in [file.filename for file in meta["kept"] if file.failed]
            assert list_grants(meta) == []
            await service.find_unused()
            assert "rocky/KEY" in await lasting(service)
            await service.remove(dry_run=True)
            assert await lasting(service) == {}


async def test_a_named_file_gets_the_command_for_its_directory_if_nothing_there_is_kept(root):
    put(root, "old/a.iso", "old/b.iso")
    assert list_grants(await plan(root, ["old/a.iso"], keep=("b.iso",))) == []
    async with agent(root) as service:
        (grant,) = list_grants((await service.remove(["old/a.iso"], force=True)).meta)
        assert "chmod" not in str((await lasting(service))["old/a.iso"])
    sh(root, grant)
    assert (await plan(root, ["old/a.iso"]))["files"] == 1


@pytest.mark.parametrize("is_gone", [False, True])
async def test_no_command_is_offered_while_a_running_head_gives_no_answer(root, is_gone):
    put(root, "old/a.iso")
    heads = {"me": Head("key"), "other": Head("key", url="https://other", version=__version__)}
    members = ClusterMembers("cluster", "me", heads, {}, 1, frozenset())
    other_heads = OtherHeads(
        MemoryPeers({}), MemoryPeers({}), lambda: members, SimpleNamespace(is_gone=lambda uid: is_gone)
    )
    assert bool(list_grants(await plan(root, ["old"], other_heads=other_heads))) == is_gone


async def test_a_failure_of_the_last_release_loses_its_chmod_and_ends_with_the_next_cleanup(root):
    put(root, "rocky/KEY")
    async with agent(root) as service:
        (file,) = (await service.find_unused()).denied
        service.failures.report_removal([FailedRemoval(file.stat, file.remedy)])
        assert await lasting(service) == {"rocky/KEY": "is in a directory that is not writable for the agent"}
        await service.remove()
        assert await lasting(service) == {}


@pytest.mark.parametrize("fault", ["top", "sticky top", "read-only"])
async def test_an_unwritable_store_is_still_an_error(root, fault):
    put(root, "a.iso" if fault == "sticky top" else "old/a.iso")
    root.chmod({"top": 0o2755, "sticky top": 0o3775}.get(fault, 0o2775))
    with ExitStack() as stack:
        if fault == "read-only":
            stack.enter_context(read_only(root))
        assert [file.failed for file in (await plan(root, None))["kept"]] == [True]


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("top", ["el7", "-rf [a]* 'x'\n$(y) {}", os.fsdecode(b"caf\xe9")])
async def test_one_command_opens_a_tree_and_nothing_else(root, top):
    names = ["a", "root/.ssh/b", "root/c", "tmp/d", "shared/e", "home/ann/f", "odd ;\n*/-g", "deep/er/h"]
    put(root, *(f"{top}/{name}" for name in names), "live/x", "../outside/y")
    tree = root / top
    sh(tree, "chgrp -R 0 .; chmod -R g-s .; chmod 700 root root/.ssh; chmod 1777 tmp")
    sh(tree, f"chown -R {OTHER_USER}:{OTHER_USER} home/ann; chmod 750 home/ann; chmod 2755 shared; chmod 555 deep")
    sh(tree, "ln -s ../../outside out; mkdir later")
    name = os.fsencode(top).decode(errors="backslashreplace")
    meta = await plan(root, [name], "live/x")
    (grant,) = list_grants(meta)
    assert "permanently" in meta["access"][0].reason
    assert f"{name}/root" in meta["access"][0].reason

    with covered(tree / "later", "-t", "tmpfs", "-o", "mode=755", "tmpfs"):
        (tree / "later/inner").mkdir()
        before = list_modes(root.parent)
        sh("/", grant)
        after = list_modes(root.parent)
    for path, (mode, owner, group) in before.items():
        if stat.S_ISDIR(mode) and path.is_relative_to(tree) and not path.is_relative_to(tree / "later"):
            assert after[path] == ((mode | stat.S_IRWXG) & ~(stat.S_ISVTX | stat.S_IWOTH), owner, AGENT)
        else:
            assert after[path] == (mode, owner, group)
    async with agent(root, "live/x") as service:
        removal = await service.remove([name], recursive=True, force=True)
    assert (len(removal.removed), removal.meta["kept"]) == (len(names) - 1, [])


def export(path):
    return f'mkdir .etc; echo "$PWD/{path} *(rw)" > .etc/exports'


KEEPERS = {
    "a reference": ("", {"cmdline": "http://head1/el7/b/x"}),
    "a guess": ("", {"cmdline": "http://head1/elsewhere/x"}),
    "a pattern": ("", {"keep": ("x",)}),
    "unsearched": ("", {"unsearched": ("el7/b",)}),
    "an open file": ("", {}),
    "an immutable file": ("chattr +i el7/b/x", {}),
    "an immutable directory": ("chattr +i el7/b", {}),
    "an empty export": (f"mkdir el7/b/e; {export('el7/b/e')}", {}),
    "a hidden export": (f"mkdir el7/b/.e; {export('el7/b/.e')}", {}),
    "an export in a private directory": (f"mkdir el7/b/e; chmod 700 el7/b; {export('el7/b/e')}", {}),
    "an export through a link": (f"mkdir el7/b/e; ln -s el7/b l; {export('l/e')}", {}),
    "a mount": ("mkdir el7/b/m", {}),
    "a mount in a private directory": ("mkdir el7/b/m; chmod 700 el7/b", {}),
    "a reference into a private directory": ("chmod 700 el7/b", {"cmdline": "http://head1/el7/b/x"}),
    "a pattern for a private directory": ("chmod 700 el7/b", {"keep": ("el7/b",)}),
    "a pattern into a private directory": ("chmod 700 el7/b", {"keep": ("el7/b/x",)}),
    "a referenced hidden file": ("cp el7/b/x el7/b/.h", {"cmdline": "http://head1/el7/b/.h"}),
    "a pattern for a hidden file": ("cp el7/b/x el7/b/.h", {"keep": ("el7/b/.h",)}),
    "a referenced link": ("ln -s ../../live/y el7/b/l", {"cmdline": "http://head1/el7/b/l"}),
    "a path through a link": ("ln -s ../../live el7/b/l", {"cmdline": "http://head1/el7/b/l/y"}),
    "a path through a link out": ("ln -s ../../../outside el7/b/l", {"cmdline": "http://head1/el7/b/l/z"}),
    "a pattern for a link": ("ln -s /nowhere el7/b/l", {"keep": ("l",)}),
}


@pytest.fixture
def disk_root(root):
    """A store on ext4, which has attributes and reliable leases."""
    with loop_disk(root.parent / "disk", "ext4") as disk:
        sh(disk, f"mkdir -m 2775 store; chgrp {AGENT} store")
        yield disk / "store"


@pytest.mark.parametrize("keeper", KEEPERS)
async def test_no_command_while_anything_is_kept(disk_root, keeper):
    root = disk_root
    script, keys = KEEPERS[keeper]
    put(root, "el7/a/w", "el7/b/x", "live/y", "../outside/z")
    sh(root, script or ":")
    with ExitStack() as stack:
        if keeper == "an open file":
            stack.enter_context((root / "el7/b/x").open())
        if "mount" in keeper:
            stack.enter_context(covered(root / "el7/b/m", "--bind", root / "live"))
        meta = await plan(root, ["el7"], **keys)
    assert [grant for grant in list_grants(meta) if "g+rx" not in grant] == []
    (advice,) = meta["access"]
    if keeper != "a pattern for a hidden file":  # That may be anywhere.
        assert advice.command == "cw-headctl files rm --recursive el7/a"


async def test_no_command_for_young_files_and_no_finding_for_a_transfer(root):
    put(root, "el7/a/w", "el7/.~tmp~/x", "new/.~tmp~/x")
    sh(root, "chmod 700 */.~tmp~")
    meta = await plan(root, ["el7"], min_age=3600.0)
    assert (list_grants(meta), "old" in meta["kept"][0].reason) == ([], True)
    assert sorted(one.filename for one in meta["skipped"]) == ["el7/.~tmp~", "new/.~tmp~"]
    assert [finding.cause for finding in check_scan(None, "", meta["skipped"])] == [None]
    old = (await plan(root, None))["skipped"]
    assert [finding.cause for finding in check_scan(None, "", old)] == ["directory-unreadable"] * 2


@pytest.mark.release
async def test_no_command_while_a_private_directory_changes(root):
    put(root, "el7/a/w", "el7/b/x")
    async with agent(root, min_age=2.0) as service:
        await eventually(service.find_unused, lambda found: all(file.needs_only_access for file in found.denied))
    sh(root, "chmod 700 el7/b")
    min_age = (root / "el7/b").stat().st_ctime - (root / "el7/a/w").stat().st_ctime
    assert list_grants(await plan(root, ["el7"], min_age=min_age)) == []


async def test_overruled_guesses_are_shown_with_the_command(root):
    put(root, "el7/x")
    meta = await plan(root, ["el7"], overrule=True, cmdline="http://head1/elsewhere/x")
    assert (len(list_grants(meta)), [guess.first for guess in meta["overruled"]]) == (1, ["el7/x"])


async def test_the_secrets_of_a_removed_root_do_not_fail_the_next_cleanup(root):
    put(root, "node/usr/bin/sh", "node/etc/shadow", "node/root/key", "node/usr/lib/0")
    sh(root, "chmod 0 node/etc/shadow; chmod 550 node/root; chgrp 0 node/root")
    sh(root / "node/usr/lib", f"touch {{1..{MAX_SMALL_TREE}}}")
    meta = await plan(root, ["node"])
    assert "--force" in meta["access"][0].reason
    sh(root, *list_grants(meta))
    async with agent(root) as service:
        await service.remove(["node"], recursive=True, force=True)
        assert "chmod" not in str((await lasting(service))["node/etc/shadow"])
        nightly = (await service.remove()).meta
        assert (list_grants(nightly), nightly["private_total"]) == ([], 1)
        kept = nightly["kept"]
        assert [(file.filename, bool(file.failed)) for file in kept] == [("node/etc/shadow", False)]
        assert await lasting(service) == {}


@pytest.mark.release
async def test_each_tree_is_counted_whole_though_the_list_of_files_is_cut(root):
    put(root, "m/el7/os/a", "m/el7/updates/b", "m/sl7/0", "iso/big")
    sh(root, "chmod g+w m; head -c 9M /dev/zero > iso/big; cd m/sl7; touch {1..1100}")
    async with agent(root) as service:
        meta = (await service.find_unused()).meta
        usage = await service.directories.measure("", lambda search: asyncio.sleep(0, ()))
    assert [(tree.directory, tree.files) for tree in meta["unwritable"]] == [("iso", 1), ("m/el7", 2), ("m/sl7", 1101)]
    assert {(entry.other_reason, entry.size - entry.unwritable) for entry in usage.entries} == {
        ("not writable for the agent", 0)
    }


@pytest.mark.parametrize("name", ["el7", "el7/a/w"])
@pytest.mark.parametrize("overrule", [False, True])
async def test_no_command_while_a_table_of_exports_is_unread(root, name, overrule):
    put(root, "el7/a/w")
    sh(root, f"{export('other')}; chmod 600 .etc/exports")
    assert list_grants(await plan(root, [name], overrule=overrule)) == []


@pytest.mark.parametrize(("exported", "grants"), [("el7/a", 1), ("el7/empty", 0), ("el70", 1)])
async def test_only_an_export_that_the_plan_shows_can_be_overruled(root, exported, grants):
    put(root, "el7/a/w")
    sh(root, f"mkdir -p {exported}; {export(exported)}")
    assert len(list_grants(await plan(root, ["el7"], overrule=True))) == grants


@pytest.mark.parametrize("mode", ["755", "775"])
async def test_a_hard_link_keeps_only_its_own_file(root, mode):
    put(root, "9.4/old.rpm", "9.4/os/same.rpm", "9.5/new.rpm")
    sh(root, f"ln 9.4/os/same.rpm 9.5; chmod {mode} 9.4/os")
    (grant,) = list_grants(await plan(root, ["9.4"], "9.5/same.rpm"))
    sh(root, grant)
    async with agent(root, "9.5/same.rpm") as service:
        removal = await service.remove(["9.4"], recursive=True)
    assert [file.filename for file in removal.removed] == ["9.4/old.rpm"]


def set_acl(path, group, rights, mask):
    """As `setfacl -m g:GROUP:RIGHTS,m::MASK` does on a directory with the mode 755."""
    entries = [(1, 7, -1), (4, 5, -1), (8, rights, group), (16, mask, -1), (32, 5, -1)]
    value = struct.pack("<I", 2) + b"".join(struct.pack("<HHi", *entry) for entry in entries)
    os.setxattr(path, "system.posix_acl_access", value)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("name", "directory", "mask"), [("el7", "el7", 5), ("el7", "el7/a/.empty", 7), ("el7/a/w", "el7/a", 5)]
)
async def test_an_acl_is_named_in_place_of_the_command(disk_root, name, directory, mask):
    put(disk_root, "el7/a/w", "el7/b/x")
    sh(disk_root, f"mkdir -p {directory}; chmod 700 el7/b")
    set_acl(disk_root / directory, OTHER_USER, 7, mask)
    meta = await plan(disk_root, [name])
    assert [grant for grant in list_grants(meta) if name == "el7" or "g+rx" not in grant] == []
    reason = meta.get("access", meta["kept"])[0].reason
    assert ("ACL" in reason, directory in reason) == (True, True)

    set_acl(disk_root / directory, AGENT, 7, 7)
    for grant in list_grants(await plan(disk_root, [name])):
        sh(disk_root, grant)
    assert (await plan(disk_root, [name]))["kept"] == []


async def test_a_plan_reports_each_failure_but_that_of_a_closed_directory(root):
    put(root, "el7/closed/a", "el7/private")
    sh(root, "chmod g+w el7; chmod 600 el7/private")
    async with agent(root) as service:
        meta = (await service.remove(["el7"], recursive=True, dry_run=True)).meta
        assert [file.failed for file in meta["kept"]] == [True, True]
        assert list(await lasting(service)) == ["el7/private"]


async def test_only_a_private_file_that_is_named_itself_gets_a_chmod(root):
    put(root, "old/a.key", "old/b.key")
    sh(root, "chmod g+w old; chmod 600 old/*")
    meta = await plan(root, ["old"])
    assert (list_grants(meta), meta["private_total"]) == ([], 2)
    assert len(list_grants(await plan(root, ["old/a.key"]))) == 1


async def test_the_command_for_a_named_file_says_which_others_lose_their_protection(root):
    put(root, *(f"iso/{name}" for name in "abcdef"), "iso/below/g")
    for file in (await plan(root, ["iso/a", "iso/b"]))["kept"]:
        assert "4 other files" in file.reason
        assert "iso/c, iso/d, iso/e and 1 more" in file.reason
    assert "other file" not in (await plan(root, ["iso/below/g"]))["kept"][0].reason


async def test_the_usage_of_a_closed_store_has_the_command_once(root):
    put(root, "a.iso", "old/b.iso")
    root.chmod(0o2755)
    async with agent(root) as service:
        usage = await service.directories.measure("", lambda search: asyncio.sleep(0, ()))
    assert [entry.reason for entry in usage.entries] == ["not writable for the agent"] * 2
    assert usage.obstacle.command == f"chmod g+w {root}"


DIRECTORIES = ("el7", "el7/os", "el7/os/deep", "el7/updates", "el70")


@pytest.mark.release
@settings(max_examples=scale_examples(25), deadline=None)
@given(st.lists(st.tuples(st.sampled_from(DIRECTORIES), st.sampled_from(("needed", "rescue", "unused"))), min_size=1))
def test_the_command_comes_exactly_for_wholly_unused_trees(files):
    names = {f"{directory}/{role}{number}.img" for number, (directory, role) in enumerate(files)}
    with TemporaryDirectory(prefix="files-") as place:
        root = Path(place)
        sh(root, f"chgrp {AGENT} .; chmod 2775 .")
        put(root, *names)
        for top in DIRECTORIES:
            below = [name for name in names if name.startswith(f"{top}/")]
            meta = asyncio.run(plan(root, [top], *(name for name in names if "needed" in name), keep=("rescue*",)))
            assert len(list_grants(meta)) == (bool(below) and all("unused" in name for name in below))


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(
    ("script", "name"),
    [
        (":", "built/old.img"),
        ("chgrp 0 built; chmod 00755 built", "built/old.img"),
        ("chgrp 0 built; chmod 00775 built", "built/old.img"),
        ("chmod 3775 built", "built/old.img"),
        ("mkdir built/el9", "built"),
    ],
)
async def test_the_timer_took_the_next_image_in_a_directory_that_was_opened(root, script, name):
    put(root, "built/old.img")
    sh(root, script)
    before = list_modes(root / "built")
    meta = await plan(root, [name])
    (advice,) = meta.get("access", meta["kept"])
    grant, undo = advice.message.commands
    assert (advice.command, "later" in advice.reason) == (str(grant), True)

    sh("/", grant)
    async with agent(root) as service:
        assert len((await service.remove([name], recursive=True, force=True)).removed) == 1
    sh("/", undo)

    assert list_modes(root / "built").items() < before.items()
    put(root, "built/new.img", "built/el9/new.img")
    assert (await plan(root, None))["files"] == 0


@pytest.mark.parametrize(
    ("script", "keys", "reason"),
    [
        (":", {}, "not writable for the agent. To review the guess: cw-headctl files rm --overrule --dry-run iso/a"),
        ("chmod g+w iso", {"keep": ("a",)}, "files.keep"),
        ("chmod g+w iso", {"min_age": 3600.0}, "files.min_age"),
        ("chmod g+w iso; chmod 600 iso/a", {}, "not readable"),
        ("chmod g+w iso; ln iso/a ../a", {}, "hard link"),
    ],
)
async def test_files_rm_named_another_reason_and_not_the_guess(root, script, keys, reason):
    put(root, "iso/a")
    sh(root, script)
    meta = await plan(root, ["iso/a"], cmdline="http://head1/elsewhere/a", **keys)
    (kept,) = meta["kept"]
    assert kept.reason.startswith('may be meant by "a" in the field cmdline of bootconfig boot')
    assert reason in kept.reason
    assert (kept.field, bool(kept.failed or kept.unwritable or kept.private)) == ("cmdline", False)
