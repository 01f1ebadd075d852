"""A stand-in for RHEL 9: this machine's Debian, with the versions that tests/setup/fetch-rhel-9 has downloaded."""

import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.support.booted import packages
from tests.support.heads import Head, Heads
from tests.support.heads.head import UNIT
from tests.support.heads.layers import CHECKOUT

VERSIONS = CHECKOUT / "build/rhel-9"
MOUNTED = "/opt/rhel-9"
"""The place of VERSIONS in a head. The unit's sandbox would hide a checkout below /home or /root."""

_OS_RELEASE = 'ID="rocky"\nID_LIKE="rhel centos fedora"\nVERSION_ID="9.4"\nPLATFORM_ID="platform:el9"\n'
_DNF = """#!/bin/sh
case " $* " in
*" repolist "*) printf '%s\\n' 'appstream  AppStream  enabled' 'crb-debug  CRB  disabled' 'crb  CRB  disabled' ;;
*) echo "$*" >> "$DNF_LOG" ;;
esac
"""
_ENTER = """
mount --bind "$0/os-release" /etc/os-release
mount --bind "$0/bin/python3" /usr/bin/python3
"""
_BUILD = """
mount --mkdir -t tmpfs -o noexec none "$0/noexec"
TMPDIR="$0/noexec" make rpm FOREIGN_OPENSSL=1
"""


def build() -> Path:
    """Run `make rpm` in a new copy of the checkout, unless no source has changed.

    Returns a directory with the packages, and with the arguments of dnf in dnf.log.
    """
    with tempfile.TemporaryDirectory() as directory:
        work = Path(directory)
        tree = work / "checkout"
        tree.mkdir()
        packages.current_tree(tree)
        kept = packages.KEPT / "rpm" / packages.digest(tree, CHECKOUT)
        if kept.exists():
            return kept
        shutil.rmtree(tree / "build")
        _run(work, tree, _BUILD)
        results = tree / "build/packages"
        shutil.move(work / "dnf.log", results)
        shutil.rmtree(kept.parent, ignore_errors=True)
        kept.parent.mkdir(parents=True)
        shutil.move(results, kept.with_suffix(".new"))
        return kept.with_suffix(".new").rename(kept)


def boot(run: Heads, name: str) -> Head:
    """Boot a head that has RHEL 9's Python instead of Debian's, and gives its libraries to the agent."""
    head = run.boot(name, shared=[VERSIONS])
    head.run("mount", "--bind", "--mkdir", str(VERSIONS), MOUNTED)
    libraries = f"LD_LIBRARY_PATH={MOUNTED}/lib GI_TYPELIB_PATH={MOUNTED}/lib/girepository-1.0"
    head.write(f"/usr/lib/systemd/system/{UNIT}.d/rhel.conf", f"[Service]\nEnvironment={libraries}\n")
    head.run("ln", "-sf", f"{MOUNTED}/python3.9/bin/python3.9", "/usr/bin/python3")
    head.path("/etc/os-release").unlink()
    head.write("/etc/os-release", _OS_RELEASE)
    return head


def run_make(work: Path, target: str) -> str:
    """Run `make` in a new copy of the checkout, and return its output. `work` gets dnf.log. Raises RuntimeError."""
    tree = work / "checkout"
    tree.mkdir()
    shutil.copytree(CHECKOUT / "tests", packages.current_tree(tree) / "tests", symlinks=True)
    shutil.rmtree(tree / "build")
    return _run(work, tree, f"make {target}")


def _run(work: Path, tree: Path, commands: str) -> str:
    (work / "os-release").write_text(_OS_RELEASE)
    _link_programs(work / "bin")
    environment = {
        **os.environ,
        "PATH": str(work / "bin"),
        "PKG_CONFIG_PATH": str(VERSIONS / "glib/lib/pkgconfig"),
        "DNF_LOG": str(work / "dnf.log"),
        "PYTHON": sys.executable,
        "LD_LIBRARY_PATH": str(VERSIONS / "lib"),
        "GI_TYPELIB_PATH": str(VERSIONS / "lib/girepository-1.0"),
        "zstd_level": "1",  # The default takes two minutes, and no test needs it.
        "MAKEFLAGS": "",  # Those of `make test-release`.
    }
    argv = ["unshare", "--mount", "sh", "-ec", _ENTER + commands, str(work)]
    done = subprocess.run(argv, cwd=tree, env=environment, capture_output=True, text=True, check=False)
    if done.returncode:
        raise RuntimeError(f"make has failed: {done.stdout[-2000:]}{done.stderr[-4000:]}")
    return done.stdout


def _link_programs(directory: Path) -> None:
    """Fill a directory for the PATH: this machine's programs, but RHEL's Python and package manager, and no etcd."""
    directory.mkdir()
    programs = {path.name: path for place in ("/usr/sbin", "/usr/bin") for path in Path(place).iterdir()}
    for name, path in programs.items():
        if not name.startswith(("apt", "dpkg", "dnf", "etcd", "python", "pip", "patchelf")):
            (directory / name).symlink_to(path)
    scripts = {"dnf": _DNF, "python3": f'#!/bin/sh\nexec "{VERSIONS}/python3.9/bin/python3.9" "$@"\n'}
    for name, text in scripts.items():
        (directory / name).write_text(text)
        (directory / name).chmod(0o755)
