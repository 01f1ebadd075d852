"""A head with the SQLite of RHEL 9, and its store on real NFS. Server and client run in a kernel of their own."""

import os
from pathlib import Path

import pytest

from tests.files.disk.user_mode_linux import ROOT, run_in_own_kernel
from tests.support.machine.loop_disk import make_disk

pytestmark = pytest.mark.release


def test_files_are_uploaded_copied_listed_removed_restored_and_expire_on_nfs(tmp_path: Path) -> None:
    make_disk(tmp_path / "disk", "ext4")
    run_in_own_kernel(
        tmp_path,
        tmp_path / "disk",
        f"""
        tests/files/disk/nfs.sh {ROOT}/build/nfs /mnt/head/store /mnt/other
        LD_PRELOAD={ROOT}/build/sqlite-3.34/libsqlite3.so.0 PYTHON -B -m tests.files.disk.nfs_store
        """,
    )


def test_menus_on_the_volume_of_the_store_keep_their_images(tmp_path: Path) -> None:
    """With RECORD_MOUNTS=FILE, this records tables of mounts instead."""
    make_disk(tmp_path / "disk", "ext4")
    site = f"PYTHON -B -m tests.files.disk.nfs_site {os.environ.get('RECORD_MOUNTS', '')}"
    run_in_own_kernel(tmp_path, tmp_path / "disk", f"tests/files/disk/nfs.sh {ROOT}/build/nfs; {site}")
