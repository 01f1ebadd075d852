"""No removal takes the agent's keys, backups or boot sets, by whatever way they are in the store."""

from contextlib import closing

import pytest

from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.files.disk.dev_store import TrustingFileStore
from agent.files.disk.own_directories import OwnDirectories
from agent.files.references.roots.host_paths import StoreLocator
from tests.files.disk.unprivileged_store import as_agent, root
from tests.files.unused.root_owned import list_grants, put, raise_cap_lease
from tests.support.agents.image_site import image_site
from tests.support.fakes.file_service import FilesSetup
from tests.support.machine.disk_faults import covered

__all__ = ["root"]
pytestmark = pytest.mark.root


def open_store(home, root):
    disks = Disks(home / "state", root, home / "boot")
    return closing(TrustingFileStore(disks, root, OwnDirectories(disks, StoreLocator)))


def bound(home, place, source):
    for directory in ("state", place):
        (home / directory).mkdir(parents=True, exist_ok=True)
    return covered(home / place, "--bind", source)


@pytest.mark.quick_cases(2)
@pytest.mark.parametrize("place", ["state", "state/backups", "state/memberships", "boot"])
async def test_no_removal_takes_the_files_of_a_bind_mount(tmp_path, root, place):
    put(root, "disk/own/key", "disk/own/deep/a.part", "disk/owner/old.iso")
    with bound(tmp_path, place, root / "disk/own"), open_store(tmp_path, root) as store:
        site = FilesSetup(store)
        assert await site.unused() == ["disk/owner/old.iso"]
        assert await site.leftovers.list_leftovers() == []
        for names in (None, ["disk"], ["disk/own"], ["disk/own/key"]):
            meta = (await site.service.remove(names, force=True, overrule=bool(names))).meta
    assert [file.filename for file in meta["skipped"]] == ["disk/own"]
    assert "belongs to the agent's" in meta["kept"][0].reason
    assert {path.name for path in root.glob("disk/**/*") if path.is_file()} == {"key", "a.part"}


async def test_the_inode_shows_a_directory_behind_links(tmp_path):
    async with image_site(tmp_path) as head:
        head.write("own/backup.db")
        assert len((await head.files.find_unused()).unused) == 1
        (head.store / "alias").symlink_to("own")
        backups = head.live.config.state.directory / "backups"
        if backups.exists():
            backups.rename(tmp_path / "former")
        backups.symlink_to(head.store / "alias")
        assert (await head.files.remove(force=True)).removed == []


async def test_a_state_directory_that_was_unmounted_is_still_known(tmp_path, root):
    put(root, "own/ca.key")
    with bound(tmp_path, "state", root / "own"):
        opened = open_store(tmp_path, root)
        await opened.thing.scan(set())
    with opened as store:
        assert await FilesSetup(store).unused() == []


@pytest.mark.parametrize("own", ["old/own", "old/.hidden/own", "old/private/own", "elsewhere"])
async def test_no_command_opens_a_tree_that_has_one(tmp_path, root, own):
    put(root, "old/a.iso", "old/private/other")
    (root / own).mkdir(parents=True)
    (root / "old/private").chmod(0o700)
    with bound(tmp_path, "state/backups", root / own), open_store(tmp_path, root) as store, as_agent():
        raise_cap_lease()
        meta = (await FilesSetup(store).service.remove(["old"], dry_run=True, recursive=True)).meta
    assert bool(list_grants(meta | {"skipped": []})) == (own == "elsewhere")


async def test_a_store_whose_top_has_the_backups_is_refused(tmp_path, root):
    put(root, "backup.db")
    with (
        bound(tmp_path, "state/backups", root),
        open_store(tmp_path, root) as store,
        pytest.raises(Unavailable, match="also the agent's backup directory"),
    ):
        await FilesSetup(store).service.remove(force=True)


async def test_a_store_may_be_mounted_in_the_state_directory(tmp_path, root):
    put(root, "old.iso", "media/old.iso")
    with (
        bound(tmp_path, "state/files", root),
        bound(tmp_path, "state/files/mounted", root / "media"),
        open_store(tmp_path, tmp_path / "state/files") as store,
    ):
        scan = await store.scan(set())
    assert (sorted(scan.unreferenced), scan.own) == (["media/old.iso", "old.iso"], {})
