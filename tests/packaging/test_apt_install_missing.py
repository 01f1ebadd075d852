"""What `make` changes on the machine of root. apt is a stand-in, and /etc/systemd/system is a private mount."""

import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.root

SCRIPT = Path(__file__).parents[2] / "packaging/scripts/apt-install-missing"


@pytest.fixture
def units(tmp_path):
    (tmp_path / "units").mkdir()
    return tmp_path / "units"


@pytest.fixture
def install(tmp_path, units):
    """Run the script with the shell code that stands for `apt-get install`. It returns the status and the screen."""

    def run(*packages, apt):
        programs = {
            "dpkg-query": 'test -e "installed-$3" && printf installed',
            "apt-get": f'case "$*" in *install*) cp screen seen; {apt};; esac',
        }
        for name, code in programs.items():
            (tmp_path / name).write_text(f"#!/bin/sh\n{code}\n")
            (tmp_path / name).chmod(0o755)
        (tmp_path / "list").write_text("\n".join(packages))
        code = 'mount --bind units /etc/systemd/system && PATH=$PWD:$PATH exec "$0" list > screen 2>&1'
        done = subprocess.run(["unshare", "--mount", "sh", "-c", code, SCRIPT], cwd=tmp_path, check=False)
        return done.returncode, (tmp_path / "screen").read_text()

    return run


def test_each_change_and_its_undoing_are_printed_first(install, units, tmp_path):
    (tmp_path / "installed-curl").touch()

    status, _ = install("curl", "etcd-server", "zsh", apt="touch installed-etcd-server")

    before_apt = (tmp_path / "seen").read_text()
    assert status == 0
    assert "apt-get purge --autoremove etcd-server zsh\n" in before_apt
    assert "systemctl unmask etcd.service\n" in before_apt
    assert (units / "etcd.service").readlink() == Path("/dev/null")


@pytest.mark.parametrize("apt", ["exit 100", "kill -TERM $PPID"], ids=["fails", "is interrupted"])
def test_no_mask_stays_if_apt(install, units, apt):
    status, screen = install("etcd-server", apt=apt)

    assert status != 0
    assert list(units.iterdir()) == []
    assert "Unmasked etcd.service" in screen


def test_the_mask_of_the_administrator_stays(install, units):
    (units / "etcd.service").symlink_to("/dev/null")

    _, screen = install("etcd-server", apt="exit 100")

    assert (units / "etcd.service").is_symlink()
    assert "mask" not in screen


def test_nothing_is_said_if_nothing_is_missing(install, tmp_path):
    (tmp_path / "installed-curl").touch()

    assert install("curl", apt="exit 100") == (0, "")
