"""Attributes, quota projects and shared extents, which only some file systems have."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from agent.files.disk.local_store import LocalFileStore
from tests.support.fakes.file_service import FilesSetup
from tests.support.machine.file_trees import present, write
from tests.support.machine.loop_disk import disk, files, root

__all__ = ["disk", "files", "root"]


def run(command: str) -> None:
    """Run a command."""
    subprocess.run(["bash", "-ec", command], check=True)


@contextmanager
def attribute(letter: str, *paths: Path) -> Iterator[None]:
    """Set an attribute on files during the block. Otherwise the files could not be deleted afterwards."""
    subprocess.run(["chattr", f"+{letter}", *paths], check=True)
    try:
        yield
    finally:
        subprocess.run(["chattr", f"-{letter}", *paths], check=True)


@pytest.mark.parametrize("disk", ["ext4", "xfs", "btrfs"], indirect=True)
@pytest.mark.parametrize(("letter", "name"), [("i", "immutable"), ("a", "append-only")])
async def test_a_file_that_chattr_protects_is_kept_with_the_command(
    root: Path, files: LocalFileStore, letter: str, name: str
) -> None:
    write(root, ["file", "folder/inner"])
    names = ["file", "folder/inner"]
    with attribute(letter, root / "file", root / "folder"):
        file, inner = await files.stat_files(names)
        (look,) = await files.inspect_files([file])
        assert look.obstacle.reason == f"has the {name} attribute. Run: chattr -{letter} {root}/file"
        assert inner.obstacle.reason == f"{root}/folder has the {name} attribute. Run: chattr -{letter} {root}/folder"
        assert await files.move_to_trash([file, inner]) == [look.obstacle, inner.obstacle]
    assert await files.move_to_trash(await files.stat_files(names)) == [None, None]


@pytest.mark.parametrize("disk", ["xfs"], indirect=True)
async def test_files_of_another_quota_project_are_kept_with_the_command(root: Path, files: LocalFileStore) -> None:
    """Nothing can be renamed into a directory of another project: the kernel answers EXDEV."""
    write(root, ["old/before"])
    run(f"chattr +P -p 42 {root}")
    write(root, ["own", "new/own"])
    before, *own = await files.stat_files(["old/before", "own", "new/own"])
    (look,) = await files.inspect_files([before])
    assert (
        look.obstacle.reason == f"belongs to quota project 0, and the trash to 42. Run: chattr -p 42 {root}/old/before"
    )
    assert await files.move_to_trash([before, *own]) == [look.obstacle, None, None]
    run(str(*look.obstacle.message.commands))
    assert await files.move_to_trash(await files.stat_files(["old/before"])) == [None]
    run(f"chattr -p 7 {root} {root}/new")
    reasons = await files.restore(await files.list_trash())
    assert [reason and reason.reason.partition(".")[0] for reason in reasons] == [
        "belongs to another quota project than its directory",
        "belongs to another quota project than its directory",
        None,
    ]
    for reason in reasons[:2]:
        assert reason is not None
        run(str(*reason.message.commands))
    assert present(root) == {"old/before", "own", "new/own"}


@pytest.mark.parametrize("disk", ["xfs", "btrfs"], indirect=True)
async def test_the_size_leaves_out_shared_extents(root: Path, files: LocalFileStore) -> None:
    size = 2**20
    (root / "image").write_bytes(os.urandom(size))
    (root / "other").write_bytes(os.urandom(size))
    run(
        f"sync -f {root}; cp --reflink=always {root}/image {root}/copy; cp --reflink=always {root}/image {root}/changed"
    )
    with (root / "changed").open("r+b") as file:
        file.write(os.urandom(size // 4))
    os.sync()
    facts = await files.stat_files(["copy", "changed", "other"])
    assert [file.allocated for file in facts] == [size] * 3
    assert [look.shared_bytes for look in await files.inspect_files(facts)] == [size, size * 3 // 4, 0]
    setup = FilesSetup(files)
    space = setup.service.space
    search = await setup.all_references.search()
    assert await space.count(["image"], ["copy"], ["changed", "other"]) == [size, 0, size + size // 4]
    assert (await space.find_removable(["copy", "changed"], search)).freed_by(["copy", "changed"]) == size // 4
    assert await files.move_to_trash(facts) == [None] * 3
    assert {file.filename: file.size for file in await files.list_trash()} == {
        "copy": 0,
        "changed": size // 4,
        "other": size,
    }
