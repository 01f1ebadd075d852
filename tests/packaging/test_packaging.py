"""The installed files."""

import os
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path, PurePosixPath

import pytest

from tests.support.documents import MESSAGES, links
from tests.support.heads.layers import COMPILE_ONCE

pytestmark = [pytest.mark.root, pytest.mark.release]

CHECKOUT = Path(__file__).parents[2]
NAME = "clusterware-head-agent"
SPEC = CHECKOUT / f"packaging/rpm/{NAME}.spec"
_FOR_RHEL = {"zshdir": "/usr/share/zsh/site-functions"}


@pytest.fixture(scope="module")
def root(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The files of the package for RHEL."""
    place = tmp_path_factory.mktemp("layout")
    subprocess.run(["make", "-s", "--assume-old=build/lib/installed", "man"], cwd=CHECKOUT, check=True)
    command = [str(CHECKOUT / "packaging/install"), str(CHECKOUT), str(place)]
    subprocess.run(command, env=os.environ | COMPILE_ONCE | _FOR_RHEL, umask=0o077, check=True)
    return place


def test_the_rpm_specification_lists_all_files(root: Path) -> None:
    listed = set(_listed())
    laid = {f"/{path.relative_to(root)}" for path in root.rglob("*") if path.is_symlink() or path.is_file()}

    covering = {file: listed & {file, *map(str, PurePosixPath(file).parents)} for file in laid}

    assert {file for file, entries in covering.items() if not entries} == set()
    assert listed - set().union(*covering.values()) == {"/usr/share/selinux/packages/clusterware_head_agent.pp"}


def test_the_selinux_module_compiles(tmp_path: Path) -> None:
    module = tmp_path / "clusterware_head_agent.mod"
    source = CHECKOUT / "packaging/rpm/clusterware_head_agent.te"

    subprocess.run(["checkmodule", "-M", "-m", "-o", module, source], check=True)
    subprocess.run(["semodule_package", "-m", module, "-o", tmp_path / "module.pp"], check=True)


def test_installed_files_are_readable_for_all(root: Path) -> None:
    modes = {path: path.stat().st_mode & 0o777 for path in root.rglob("*") if not path.is_symlink()}

    assert set(modes.values()) == {0o644, 0o755}
    assert {path.name for path, mode in modes.items() if mode == 0o755 and path.is_file()} == {
        NAME,
        "cw-headctl",
        "python3.15",
        "warn-if-member",
    }


def test_the_programs_use_the_python_of_the_package(root: Path) -> None:
    first = (root / "usr/sbin/clusterware-head-agent").read_text().splitlines()[0]

    assert first == f"#!/usr/libexec/{NAME}/python/bin/python3.15 -I"


def test_a_changed_configuration_is_kept(root: Path) -> None:
    config = root / f"etc/{NAME}/head-agent.ini"
    config.write_text("[head]\n")

    subprocess.run(
        [str(CHECKOUT / "packaging/install"), str(CHECKOUT), str(root)], env=os.environ | COMPILE_ONCE, check=True
    )

    assert config.read_text() == "[head]\n"


def test_documents_in_messages_are_installed(root: Path) -> None:
    output = {line for source in (*MESSAGES, *sorted((CHECKOUT / "build/man").iterdir())) for line in _lines(source)}
    named = [path for line in output for path in re.findall(rf"/usr/share/doc/{NAME}/([\w./-]*\w)", line)]

    assert {name for name in named if not (root / f"usr/share/doc/{NAME}" / name).exists()} == set()
    assert {"docs/reference/messages.md", "docs/reference/upgrades.md"} <= {*named}
    for page in (root / f"usr/share/doc/{NAME}").rglob("*.md"):
        missing = {said.text for said in links(page) if not (page.parent / said.text.partition("#")[0]).exists()}
        assert missing == set(), page


def _lines(source: Path) -> list[str]:
    return source.read_text().replace("\\-", "-").replace("{DOCUMENTS}", f"/usr/share/doc/{NAME}/docs").splitlines()


def _listed() -> Iterator[str]:
    """Yield the paths in the section %files."""
    section = SPEC.read_text().partition("\n%files\n")[2].partition("\n%changelog")[0]
    places = {"%{private}": f"/usr/lib/{NAME}", "%{programs}": f"/usr/libexec/{NAME}", "%{name}": NAME}
    places["%{policy}"] = "clusterware_head_agent"
    for line in section.splitlines():
        for macro, place in places.items():
            line = line.replace(macro, place)
        words = line.split()
        if words and words[-1].startswith("/"):
            yield words[-1]
