"""What `cw-headctl setup` removes and gives away. Each call runs in a chroot, which has no systemctl."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from agent.config.system_files import SERVICE_UNIT
from agent.ctl.host import pip_files

pytestmark = pytest.mark.root

UNIT = pip_files.UNITS / SERVICE_UNIT
AGENT_UID = 1234
_PROGRAM = f"""
import os, sys
from argparse import Namespace
from pathlib import Path
from agent.ctl.commands import setup
from agent.ctl.host import storage_directories

def remove(**options):
    unset = dict.fromkeys(setup._OPTION_KEYS)
    setup.setup(Namespace(remove=True, config="/head-agent.ini", **unset | options))

def prepare(boot, store):
    user = Namespace(pw_uid={AGENT_UID}, pw_gid={AGENT_UID})
    storage_directories._prepare_boot_directory(Path(boot), Path(store), user)

os.chroot(sys.argv[1])
os.chdir("/")
"""


def run_in(root: Path, call: str) -> str:
    """Return the exception of the call as text, or nothing if it succeeds."""
    command = [sys.executable, "-c", _PROGRAM + call, str(root)]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    return done.stderr.splitlines()[-1] if done.returncode else ""


def write(root: Path, path: Path, text: str = pip_files._MARK) -> Path:
    file = root / path.relative_to("/")
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    return file


def make_directory(path: Path, mode: int = 0o700) -> Path:
    path.mkdir()
    path.chmod(mode)
    return path


@pytest.mark.parametrize(
    ("options", "reason"), [("yes=False", "add --yes"), ("yes=True, store='/srv'", "--remove sets no values")]
)
def test_nothing_is_removed_without_a_clear_consent(tmp_path: Path, options: str, reason: str) -> None:
    unit = write(tmp_path, UNIT)
    assert reason in run_in(tmp_path, f"remove({options})")
    assert unit.exists()


def test_the_agent_of_a_package_is_not_removed(tmp_path: Path) -> None:
    unit = write(tmp_path, UNIT)
    write(tmp_path, Path("/usr/lib/systemd/system", SERVICE_UNIT), "[Unit]\n")
    assert "pip has not installed" in run_in(tmp_path, "remove(yes=True)")
    assert unit.exists()


def test_only_the_files_that_setup_has_written_are_removed(tmp_path: Path) -> None:
    unit = write(tmp_path, UNIT)
    foreign = write(tmp_path, pip_files.SYSCTL, "# The administrator's.\n")
    link = unit.with_suffix(".socket")
    link.symlink_to(UNIT)
    assert run_in(tmp_path, "remove(yes=True)") == ""
    assert (unit.exists(), foreign.exists(), link.is_symlink()) == (False, True, True)


def test_only_an_empty_directory_that_root_controls_is_given_to_the_agent(tmp_path: Path) -> None:
    make_directory(tmp_path / "open", 0o777)
    names = ("empty", "used", "foreign", "open/empty", "target")
    for name in names:
        make_directory(tmp_path / name)
    (tmp_path / "used/file").touch()
    os.chown(tmp_path / "foreign", 77, 77)
    (tmp_path / "open/link").symlink_to("/target")
    call = "for boot in ('/empty', '/used', '/foreign', '/open/empty', '/open/link'): prepare(boot, '/absent')"
    assert run_in(tmp_path, call) == ""
    assert [name for name in names if (tmp_path / name).stat().st_uid == AGENT_UID] == ["empty"]


@pytest.mark.parametrize(("mode", "owner"), [(0o775, 0), (0o757, 0), (0o755, 77)])
def test_no_directory_is_made_where_another_user_could_replace_it(tmp_path: Path, mode: int, owner: int) -> None:
    os.chown(make_directory(tmp_path / "srv", mode), owner, 0)
    assert "other users may write there" in run_in(tmp_path, "prepare('/srv/boot', '/absent')")
    assert not (tmp_path / "srv/boot").exists()


def test_only_a_store_that_root_controls_is_opened_to_all_users(tmp_path: Path) -> None:
    make_directory(tmp_path / "open", 0o777)
    names = ("store", "open/store", "target")
    for name in names:
        make_directory(tmp_path / name)
    (tmp_path / "link").symlink_to("/target")
    assert run_in(tmp_path, "for store in ('/store', '/open/store', '/link'): prepare('/boot', store)") == ""
    assert [name for name in names if (tmp_path / name).stat().st_mode & 0o001] == ["store"]
