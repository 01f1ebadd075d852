"""Files that the agent may not read or move are reported with the command that fixes it."""

import grp
import os
import subprocess
from pathlib import Path

import msgspec
import pytest

from agent.base.errors import Unavailable
from agent.base.text.advice import command
from agent.files.disk.local_store import LocalFileStore
from agent.files.findings import check_scan
from agent.files.references.match.layout import MAX_SMALL_TREE
from agent.files.references.texts.reader import MAX_SCRIPT_SIZE
from agent.files.wire import KeptFile
from tests.files.disk.unprivileged_store import AGENT, as_agent, files, root
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.machine.disks import DISKS
from tests.support.machine.file_trees import present, write
from tests.support.machine.loop_disk import loop_disk

__all__ = ["files", "root"]

pytestmark = [pytest.mark.own_marks, pytest.mark.uid0]

GROUP = grp.getgrgid(AGENT).gr_name


def run(command: str) -> None:
    """Do what a reason says."""
    subprocess.run(["bash", "-ec", command.partition("Run: ")[2]], check=True)


async def test_a_small_referenced_file_that_cannot_be_read_may_name_any_file(root: Path, files: LocalFileStore) -> None:
    write(root, ["root.img", "old.img", "large"])
    (root / "ks.cfg").write_text("liveimg --url=http://head1/root.img")
    os.truncate(root / "large", MAX_SCRIPT_SIZE + 1)
    for name in ("ks.cfg", "large"):
        (root / name).chmod(0o600)
    references = FilesSetup(files, SetReferences({"ks.cfg", "large"})).all_references
    with as_agent(), pytest.raises(Unavailable, match=r"ks\.cfg is referenced") as caught:
        await references.search()
    assert caught.value.code == "references-unknown"
    with as_agent():
        assert len(await references.uses("ks.cfg")) == 1
    run(caught.value.reason)
    with as_agent():
        assert (await references.search()).divide()[0] == ["old.img"]


async def test_nobody_is_told_to_open_the_private_directories_of_a_node(root, files):
    private = ["node/etc/credstore", "node/root", "site"]
    write(root, ["node/usr/bin/sh", *(f"node/usr/lib/{number}" for number in range(MAX_SMALL_TREE))])
    for name in private:
        write(root, [f"{name}/key"])
        (root / name).chmod(0o700)
    service = FilesSetup(files, SetReferences({"node"})).service
    with as_agent():
        skipped = (await service.find_unused()).skipped
    assert sorted(one.filename for one in skipped) == private
    assert [one.filename for one in skipped if "chmod" in one.reason] == ["site"]
    assert [finding.subject for finding in check_scan(None, "", skipped)] == ["site"]


async def test_a_directory_that_cannot_be_read_hides_only_itself(root: Path, files: LocalFileStore) -> None:
    write(root, ["a", "no r/a", "no r/b/c", "no x/a", "other's/a", "lost+found/a"])
    (root / "no r").chmod(0o2710)
    (root / "no x").chmod(0o2740)
    (root / "lost+found").chmod(0o700)
    os.chown(root / "other's", 0, 0)
    (root / "other's").chmod(0o750)
    with as_agent():
        scan = await files.scan(set())
    assert scan.unreferenced == ["a"]
    assert all(item.reason.endswith(f". Run: {item.command}") for item in scan.skipped)
    assert sorted((KeptFile(item.filename, item.reason) for item in scan.skipped), key=lambda item: item.filename) == [
        KeptFile("no r", f"is not readable for group {GROUP}. Run: chmod g+rx '{root}/no r'"),
        KeptFile("no x", f"is not readable for group {GROUP}. Run: chmod g+rx '{root}/no x'"),
        KeptFile(
            "other's",
            f"is not readable for group {GROUP}. "
            f"""Run: chgrp {GROUP} '{root}/other'"'"'s' && chmod g+rx '{root}/other'"'"'s'""",
        ),
    ]
    for item in scan.skipped:
        run(item.reason)
    with as_agent():
        assert (await files.scan(set())).skipped == []


async def test_the_command_works_for_a_name_that_is_not_utf8(root: Path, files: LocalFileStore) -> None:
    name = os.fsdecode(b"caf\xe9's\n\\")
    write(root, [f"{name}/a"])
    (root / name).chmod(0o700)
    with as_agent():
        (skipped,) = (await files.scan(set())).skipped
    assert skipped.reason.endswith(rf"Run: chmod g+rx $'{root}/caf\351\047s\012\134'")
    assert msgspec.json.decode(msgspec.json.encode(skipped.steps))[0]["command"] is None
    run(skipped.reason)
    with as_agent():
        assert (await files.scan(set())).unreferenced == [f"{name}/a"]


async def test_files_copied_by_root_are_blocked_until_the_group_may_write(root: Path, files: LocalFileStore) -> None:
    """`umask 022; mkdir old; cp a.iso b.iso old/` as root."""
    write(root, ["free", "old/a.iso", "old/b.iso"])
    names = ["free", "old/a.iso", "old/b.iso"]
    with as_agent():
        facts = await files.stat_files(names)
        reason = facts[1].obstacle
        assert reason.reason == f"{root}/old is not writable for group {GROUP}. Run: chmod g+w {root}/old"
        assert reason.message.commands == [command("chmod", "g+w", root / "old", root=True)]
        assert [file.obstacle for file in facts] == [None, reason, reason]
        assert (await files.move_to_trash(facts))[1:] == [reason, reason]
    run(reason.reason)
    with as_agent():
        assert [file.obstacle for file in await files.stat_files(names[1:])] == [None, None]


async def test_in_a_sticky_directory_only_own_files_can_be_moved(root: Path, files: LocalFileStore) -> None:
    write(root, ["old/own", "old/other"])
    os.chown(root / "old/own", AGENT, AGENT)
    (root / "old").chmod(0o3775)
    with as_agent():
        own, other = await files.stat_files(["old/own", "old/other"])
    assert own.obstacle is None
    assert (
        other.obstacle.reason
        == f"{root}/old has the sticky bit, and the file belongs to another user. Run: chmod -t {root}/old"
    )
    run(other.obstacle.reason)
    with as_agent():
        assert [file.obstacle for file in await files.stat_files(["old/other"])] == [None]


async def test_a_file_that_cannot_be_read_counts_as_in_use(root: Path, files: LocalFileStore) -> None:
    write(root, ["secret", "own", "other"])
    (root / "secret").chmod(0o640)
    os.chown(root / "secret", 0, 0)
    os.chown(root / "own", AGENT, AGENT)
    with as_agent():
        looks = await files.inspect_files(await files.stat_files(["secret", "own", "other"]))
    assert (
        looks[0].obstacle.reason
        == f"is not readable for group {GROUP}. Run: chgrp {GROUP} {root}/secret && chmod g+r {root}/secret"
    )
    assert looks[1].obstacle is None
    assert looks[2].obstacle is not None, "without CAP_LEASE only one's own files can be checked"


async def test_an_unusable_store_is_reported_with_the_command(root: Path, files: LocalFileStore) -> None:
    write(root, ["a"])
    root.chmod(0o2755)
    with as_agent():
        assert (await files.scan(set())).unreferenced == ["a"]
        with pytest.raises(Unavailable, match=f"{root} is not writable for group {GROUP}. Run: chmod g\\+w {root}$"):
            await files.prepare_removal()
    root.chmod(0o2700)
    with as_agent():
        for work in (files.prepare_removal(), files.scan(set()), files.stat_files(["a"])):
            with pytest.raises(
                Unavailable, match=f"{root} is not readable for group {GROUP}. Run: chmod g\\+rwxs {root}$"
            ):
                await work
    assert present(root) == {"a"}


async def test_the_command_for_a_store_that_root_has_created_sets_the_group_of_new_directories(
    root: Path, files: LocalFileStore
) -> None:
    """`cw-headctl config check` also expects this bit."""
    os.chown(root, 0, 0)
    root.chmod(0o755)
    with as_agent(), pytest.raises(Unavailable) as refused:
        await files.prepare_removal()
    run(str(refused.value))
    assert (root.stat().st_gid, root.stat().st_mode & 0o7777) == (AGENT, 0o2775)
    with as_agent():
        await files.prepare_removal()


@pytest.mark.root
async def test_a_read_only_mount_is_reported_as_such(tmp_path: Path) -> None:
    """As ext4 does by itself after an error."""
    with loop_disk(tmp_path / "store", "tmpfs") as root:
        write(root, ["a"])
        subprocess.run(["mount", "-o", "remount,ro", root], check=True)
        files = LocalFileStore(DISKS, root)
        try:
            remedy = "cw-headctl config apply && systemctl restart clusterware-head-agent"
            reason = f"{root} is read-only for the agent. Run: {remedy}. "
            assert [facts.obstacle.reason[: len(reason)] for facts in await files.stat_files(["a"])] == [reason]
            assert await files.filesystem_time()
            with pytest.raises(Unavailable, match=reason):
                await files.prepare_removal()
        finally:
            files.close()


async def test_a_trash_of_another_user_is_reported_with_the_command(root: Path, files: LocalFileStore) -> None:
    """The user's number changes with a reinstallation, and the disk keeps the old one."""
    (root / ".trash").mkdir(0o700)
    with as_agent(), pytest.raises(Unavailable, match=r"another head.*chown -R clusterware-agent: \S+/\.trash"):
        await files.prepare_removal()


@pytest.mark.parametrize("mode", [0o2775, 0o2770])
async def test_nobody_is_told_to_take_the_store_from_the_group_of_the_site(root, files, mode):
    os.chown(root, 0, 1_234_500_513)
    root.chmod(mode)
    with as_agent(), pytest.raises(Unavailable) as caught:
        await files.prepare_removal()
    assert caught.value.reason.endswith("the group 1234500513, which the agent is not in. Run: cw-headctl setup")
