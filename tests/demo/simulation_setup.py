"""Finds or fetches what the simulated systemd needs: PyGObject, dbus-daemon and the library dbus-fast."""

import importlib.util
import os
import pwd
import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

from agent.systemd.bus import IMPORT_ERROR
from tests.support.heads.layers import CHECKOUT


class SimulationUnavailable(Exception):
    """The text is what the simulation needs and lacks."""


def prepare_simulation(work: Path) -> None:
    """Make `tests.demo.simulated_systemd` importable. Raises SimulationUnavailable."""
    _check_packages(work)
    if importlib.util.find_spec("dbus_fast") is None:
        sys.path.append(str(_find_library(work)))


def describe_bus_failure(uid: int, err: Exception) -> str:
    """Return what the simulation needs, after the bus of this user has failed to start."""
    try:
        pwd.getpwuid(uid)
    except KeyError:
        return f"a user with a name: dbus-daemon refuses uid {uid}, which is not in /etc/passwd"
    return f"a working dbus-daemon: {str(err) or 'it does not answer'}"


def _check_packages(work: Path) -> None:
    lacks_bus = not shutil.which("dbus-daemon")
    needs = " and ".join(["PyGObject"] * bool(IMPORT_ERROR) + ["dbus-daemon"] * lacks_bus)
    if not needs:
        return
    for installer, script, system in (("apt-get", "apt", "debian"), ("dnf", "dnf", "rhel")):
        if shutil.which(installer):
            headers = (CHECKOUT / f"packaging/build-depends/{system}-bindings").read_text()
            (work / "wanted").write_text(headers * bool(IMPORT_ERROR) + "dbus-daemon\n" * lacks_bus)
            argv = [CHECKOUT / f"packaging/scripts/{script}-install-missing", "--print", work / "wanted"]
            if command := subprocess.run(argv, capture_output=True, text=True, check=False).stdout.strip():
                raise SimulationUnavailable(f"{needs}. Run this, and then the demo again:\n  sudo {command}")
    raise SimulationUnavailable(needs)


def _find_library(work: Path) -> Path:
    """Return a directory with dbus-fast. It is not that of the agent's libraries, which `make install` ships."""
    python = sysconfig.get_python_version()
    locked = re.search(r"(?m)^dbus-fast==(\S+)(?:.*\\\n)*.*", (CHECKOUT / "packaging/locks/dev.lock").read_text())
    assert locked is not None
    cache = CHECKOUT / "build/run-simulation"
    for directory in (cache, CHECKOUT / f".venv/lib/python{python}/site-packages"):
        if os.path.isdir(directory / f"dbus_fast-{locked[1]}.dist-info"):
            return directory
    target = cache if os.access(cache.parent, os.W_OK) else work / "simulation"
    print("Fetching dbus-fast, for a simulated systemd ...", flush=True)
    argv = [CHECKOUT / "tests/demo/fetch-wheels", sys.executable, work, target]
    if subprocess.run(argv, input=locked[0], text=True, check=False).returncode:
        raise SimulationUnavailable("the library dbus-fast, which pip could not fetch")
    return target
