"""Files can be removed and restored at a full project quota of XFS. This needs a kernel of its own."""

from pathlib import Path

import pytest

from tests.files.disk.user_mode_linux import run_in_own_kernel
from tests.support.machine.loop_disk import make_disk

pytestmark = pytest.mark.release


def test_files_are_removed_and_restored_at_a_project_quota_of_xfs(tmp_path: Path) -> None:
    make_disk(tmp_path / "disk", "xfs")
    run_in_own_kernel(
        tmp_path,
        tmp_path / "disk",
        """
        mkdir /mnt/disk
        mount -t xfs -o prjquota /dev/ubda /mnt/disk
        mkdir /mnt/disk/store
        xfs_quota -x -c "project -s -p /mnt/disk/store 42" -c "limit -p bhard=16m 42" /mnt/disk
        PYTHON -m tests.files.disk.full_store /mnt/disk/store
        """,
    )
