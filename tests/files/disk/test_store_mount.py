"""The store is not used while the disk that fstab promises for it is not mounted."""

import subprocess
import sys
from pathlib import Path

import pytest

REMOVE_THE_FILE = """
import asyncio, pathlib, sys
from agent.base.errors import Unavailable
from agent.files.disk.local_store import LocalFileStore
from tests.support.machine.disks import DISKS

async def remove(files):
    try:
        await files.move_to_trash(await files.stat_files(["file"]))
    except Unavailable as err:
        print(err.code)
    files.close()

asyncio.run(remove(LocalFileStore(DISKS, pathlib.Path(sys.argv[1]))))
"""


@pytest.mark.root
def test_nothing_is_removed_below_an_empty_mount_point(tmp_path: Path) -> None:
    store = tmp_path / "store"
    store.mkdir()
    (store / "file").touch()
    (tmp_path / "fstab").write_text(f"/dev/absent {store} xfs defaults 0 0\n")
    with_fstab = ("unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/fstab && exec "$@"', tmp_path / "fstab")
    output = subprocess.check_output(
        [*with_fstab, sys.executable, "-c", REMOVE_THE_FILE, store], cwd=Path(__file__).parents[3], text=True
    )
    assert output == "not-mounted\n"
    assert (store / "file").exists()
