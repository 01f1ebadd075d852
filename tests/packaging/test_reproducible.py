"""The contents and the metadata of the packages."""

import hashlib
import os
import re
import subprocess
from pathlib import Path

import pytest

from agent import __version__
from tests.support.booted.packages import current_tree
from tests.support.heads.layers import CHECKOUT, COMPILE_ONCE

pytestmark = pytest.mark.release


def _build(builder: str, tree: Path, place: Path, umask: int, **environment: str) -> Path:
    """Build a package of a tree into `place`, as somebody with that umask and environment does."""
    command = [str(CHECKOUT / "packaging/deb" / builder), str(tree), str(place)]
    done = subprocess.run(
        command,
        cwd=place.parent,
        env={**os.environ, "compression": "none", **environment},
        umask=umask,
        capture_output=True,
        check=True,
    )
    return Path(done.stdout.decode().strip())


@pytest.mark.rare
@pytest.mark.parametrize("builder", ["build", "build-cockpit"])
def test_builds_are_reproducible(tmp_path: Path, builder: str) -> None:
    (tmp_path / "one").mkdir()
    one = current_tree(tmp_path / "one")
    other = tmp_path / "somewhere else/of another name"
    other.parent.mkdir()
    subprocess.run(["cp", "-r", str(one), str(other)], check=True)
    for file in other.rglob("*"):
        os.utime(file, (1_000_000_000, 1_000_000_000))
        file.chmod(file.stat().st_mode & 0o700)
    (tmp_path / "temporary").mkdir()

    builds = [
        _build(builder, one, tmp_path / "a", 0o022, SOURCE_DATE_EPOCH="1700000000"),
        _build(
            builder,
            other,
            tmp_path / "b",
            0o077,
            SOURCE_DATE_EPOCH="1700000000",
            TZ="Asia/Tokyo",
            LC_ALL="C.UTF-8",
            TMPDIR=str(tmp_path / "temporary"),
            PYTHONHASHSEED="7",
        ),
    ]

    assert builds[0].name == builds[1].name
    assert len({hashlib.sha256(build.read_bytes()).hexdigest() for build in builds}) == 1


def test_the_package_has_correct_checksums_and_size(tmp_path: Path, current: Path) -> None:
    subprocess.run(["dpkg-deb", "--raw-extract", str(current), str(tmp_path)], check=True)
    output = (tmp_path / "DEBIAN/md5sums").read_text().splitlines()
    files = {
        str(path.relative_to(tmp_path)) for path in tmp_path.rglob("*") if path.is_file() and not path.is_symlink()
    }

    summed = {line.split("  ", 1)[1] for line in output}
    size = subprocess.run(["dpkg-deb", "--field", str(current), "Installed-Size"], capture_output=True, check=True)

    assert summed == {name for name in files if not name.startswith(("DEBIAN/", "etc/"))}
    subprocess.run(["md5sum", "--check", "--quiet", "DEBIAN/md5sums"], cwd=tmp_path, check=True)
    assert (tmp_path / "DEBIAN/conffiles").read_text() == "/etc/clusterware-head-agent/head-agent.ini\n"
    kib = sum((tmp_path / name).stat().st_size for name in files if not name.startswith("DEBIAN/")) / 1024
    assert kib <= int(size.stdout) <= kib + len(files)


def test_all_programs_of_the_units_are_dependencies(current: Path) -> None:
    output = subprocess.run(
        ["dpkg-deb", "--field", str(current), "Depends", "Suggests"], capture_output=True, text=True, check=True
    ).stdout
    named = set(re.findall(r"[a-z][a-z0-9.+-]+", output)) | {"coreutils"}  # It is essential.
    units = "".join(unit.read_text() for unit in (CHECKOUT / "systemd").glob("*.service"))
    programs = set(re.findall(r"^Exec\w+=(/\S+)", units, re.MULTILINE)) - {
        "/usr/libexec/clusterware-head-agent/clusterware-head-agent"
    }

    for program in programs:
        places = [program, f"/usr{program}", program.removeprefix("/usr")]
        owners = subprocess.run(["dpkg", "-S", *places], capture_output=True, text=True, check=False).stdout
        assert {owner.partition(":")[0] for owner in owners.splitlines()} & named, program
    assert programs >= {"/usr/bin/etcd", "/usr/bin/systemctl"}


def test_no_file_is_in_two_packages(tmp_path: Path, current: Path) -> None:
    page = _build("build-cockpit", CHECKOUT, tmp_path, 0o022)
    listed = [subprocess.check_output(["dpkg-deb", "--contents", str(one)], text=True) for one in (current, page)]
    of_agent, of_page = ({line.split()[5] for line in text.splitlines() if line[0] != "d"} for text in listed)
    assert not of_agent & of_page
    assert "./usr/share/cockpit/clusterware-head-agent/manifest.json" in of_page
    assert not [name for name in of_agent if "cockpit" in name]


@pytest.mark.parametrize("builder", ["build", "build-cockpit"])
def test_a_higher_release_number_makes_an_update(tmp_path: Path, builder: str) -> None:
    package = _build(builder, CHECKOUT, tmp_path, 0o022, PACKAGE_RELEASE="2", **COMPILE_ONCE)

    assert subprocess.check_output(["dpkg-deb", "--field", package, "Version"], text=True) == f"{__version__}-2\n"
    with pytest.raises(subprocess.CalledProcessError) as refused:
        _build(builder, CHECKOUT, tmp_path, 0o022, PACKAGE_RELEASE="2/x")
    assert b"write a number" in refused.value.stderr
