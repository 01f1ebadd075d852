"""The commands of the manual that copy a store, as printed, make neither it nor a file in it more open."""

import stat
import subprocess
from pathlib import Path

import pytest

from tests.journey.page import Page

pytestmark = [pytest.mark.release, pytest.mark.uid0, pytest.mark.programs("tar", "rsync", "setfacl", "getfacl")]

FILL = """
    mkdir -m 2770 old new backup old/isos
    echo secret > old/key; chmod 600 old/key; setfacl -m u:2001:r old/key
    echo image > old/isos/a.iso; ln old/isos/a.iso old/hard.iso; ln -s isos/a.iso old/soft.iso
"""


def run(directory: Path, script: str) -> str:
    return subprocess.check_output(["sh", "-ec", script], cwd=directory, umask=0o022, text=True, timeout=30)


def read_permissions(directory: Path, names: str = ".") -> str:
    return run(directory, f"getfacl -n {names}")


@pytest.mark.parametrize(
    ("old", "new"),
    [("chmod 2775 old", ""), ("setfacl -m u:2002:rwx,o::rx,d:u:2002:r old", "setfacl -m u:2003:x new")],
    ids=["modes", "ACLs"],
)
def test_the_backup_of_an_open_store_is_restored_into_a_closed_one(tmp_path: Path, old: str, new: str) -> None:
    run(tmp_path, f"{FILL}\n{old}\n{new}")
    closed = read_permissions(tmp_path / "new")
    for words, store in (("install -m", "old"), ("-cf", "old"), ("-xf", "new")):
        line = Page("faq.md").command(words).text
        run(tmp_path, line.replace("/srv/images", store).replace("/mnt/backup", "backup"))

    assert read_permissions(tmp_path / "new") == closed
    assert stat.S_IMODE((tmp_path / "backup/store.tar").stat().st_mode) == 0o600
    names = "key isos isos/a.iso"
    assert read_permissions(tmp_path / "new", names) == read_permissions(tmp_path / "old", names)
    assert (tmp_path / "new/hard.iso").samefile(tmp_path / "new/soft.iso")


@pytest.mark.parametrize(("source", "target"), [("/data/", "/mnt/"), ("/data/store/", "/srv/images/")])
def test_a_closed_store_stays_closed_when_it_moves(tmp_path: Path, source: str, target: str) -> None:
    run(tmp_path, f"{FILL}\nsetfacl -m u:2002:x old; chmod 755 new")
    line = Page("how-to/move-the-store.md").command(f"{source} {target}").text
    run(tmp_path, line.replace(f"{source} {target}", "old/ new/"))
    assert read_permissions(tmp_path / "new", ". key") == read_permissions(tmp_path / "old", ". key")
