"""tests/against-release, in a repository with a tiny agent."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.agents.daemon import ROOT
from tests.support.machine.store_files import put

pytestmark = [pytest.mark.root, pytest.mark.programs("git"), pytest.mark.release]

RELEASED_TESTS = """
import subprocess, sys, pytest
from agent import __version__, STATUS

class Program:
    def run(self):
        return subprocess.run([sys.executable, "-m", "agent"], capture_output=True, text=True)

@pytest.fixture
def done():
    return Program().run()

def test_version(done):
    assert done.stdout.strip() == __version__
    assert open("docs/index.md").read() == f"agent_{__version__}-1.deb"

def test_package_data(done):
    from agent.base.host.installation import DATA
    assert (DATA / "unit").read_text() == "today"

def test_schema(done):
    from tests.support.web.openapi_check import _closed
    assert _closed("published") == "published"

def test_status(done):
    assert done.returncode == STATUS

def test_internals():
    assert STATUS == 2

def test_another_program():
    subprocess.run("true")

@pytest.mark.rare
def test_rare(done):
    pass
"""
RELEASE = {
    "README.md": "",
    "docs/index.md": "agent_1-1.deb",
    "pyproject.toml": "[tool.pytest.ini_options]\ntestpaths = ['tests']\nmarkers = ['rare']",
    "agent/__init__.py": '__version__ = "1"\nSTATUS = 2',
    "agent/__main__.py": "print(1); raise SystemExit(2)",
    "agent/base/host/installation.py": "import pathlib; DATA = pathlib.Path(__file__).parents[2] / 'data'",
    "tests/support/web/openapi_check.py": "def _closed(schema): return 'closed'",
    "tests/test_program.py": RELEASED_TESTS,
}
TODAY = {
    "docs/index.md": "",
    "agent/__init__.py": '__version__ = "2"',
    "agent/__main__.py": "print(2); raise SystemExit(1)",
    "agent/data/unit": "today",
    "tests/test_program.py": "",
}


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name, text in RELEASE.items():
        put(tmp_path, name, text)
    commit = "git init -q && git add . && git -c user.name=a -c user.email=a@b.invalid commit --no-gpg-sign -qm Release"
    subprocess.run(["sh", "-c", commit], cwd=tmp_path, check=True)
    for name, text in TODAY.items():
        put(tmp_path, name, text)
    (tmp_path / "build").mkdir()
    (tmp_path / ".venv").symlink_to(sys.prefix)
    return tmp_path


def run_against(checkout: Path, commit: str, **variables: str) -> subprocess.CompletedProcess[str]:
    environment = {"PATH": os.environ["PATH"], "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", **variables}
    argv = [ROOT / "tests/against-release", commit]
    return subprocess.run(argv, cwd=checkout, env=environment, capture_output=True, text=True, check=False)


def test_the_black_box_tests_of_the_release_find_a_break_in_the_checkout(checkout: Path) -> None:
    done = run_against(checkout, "HEAD")
    assert "1 failed, 3 passed, 3 deselected" in done.stdout, done
    assert done.returncode == 1
    assert "FAILED tests/test_program.py::test_status" in (checkout / "build/against-release.log").read_text()
    assert not (checkout / "tests/test_program.py").read_text()


def test_no_test_runs_against_another_agent(checkout: Path) -> None:
    done = run_against(checkout, "HEAD", PYTHONSAFEPATH="1", PYTHONPATH=str(ROOT))
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    assert f"would run {ROOT}/agent" in done.stderr


def test_the_commit_is_required(checkout: Path) -> None:
    done = run_against(checkout, "")
    assert done.returncode == 2
    assert "COMMIT=" in done.stderr
