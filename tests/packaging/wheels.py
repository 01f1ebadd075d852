"""This checkout in the forms that pip installs: a directory, a git URL, an sdist and a wheel."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

CHECKOUT = Path(__file__).parents[2]
PYTHON = os.path.realpath(sys.executable)
TIMEOUT = 500


def run(*argv: str | Path, cwd: Path | None = None, **environment: str) -> str:
    """Return the output of a command that must succeed."""
    done = subprocess.run(
        argv, cwd=cwd, env=os.environ | environment, capture_output=True, text=True, check=False, timeout=TIMEOUT
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def repository(directory: Path) -> Path:
    """Make a git repository with the files of the checkout, also those that are not committed."""
    names = run("git", "ls-files", "-z", "--cached", "--others", "--exclude-standard", cwd=CHECKOUT).split("\0")
    for name in filter(lambda name: name and os.path.lexists(CHECKOUT / name), names):
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(CHECKOUT / name, directory / name, follow_symlinks=False)
    git = ("git", "-c", "user.name=Test", "-c", "user.email=test@example.invalid", "-c", "commit.gpgsign=false")
    for words in (("init",), ("add", "--all"), ("commit", "--message=Test")):
        run(*git, *words, cwd=directory)
    return directory


def environment(directory: Path, *requirements: str | Path, cwd: Path | None = None) -> Path:
    """Make an isolated virtual environment with these packages. Returns the directory of its programs."""
    run(PYTHON, "-m", "venv", directory)
    run(directory / "bin/pip", "install", *requirements, cwd=cwd)
    return directory / "bin"


def wheelhouse(directory: Path) -> Path:
    """Build the agent's wheel, and fetch those of its libraries, for a machine without a network."""
    source = repository(directory / "source")
    run(CHECKOUT / ".venv/bin/python", "-m", "pip", "wheel", "--wheel-dir", directory / "wheels", f"{source}[systemd]")
    return directory / "wheels"
