"""Finds or fetches what the simulated systemd needs: PyGObject, dbus-daemon and the library dbus-fast."""

from __future__ import annotations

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
    _check_packages()
    if importlib.util.find_spec("dbus_fast") is None:
        sys.path.append(str(_find_library(work)))


def describe_bus_failure(uid: int, err: Exception) -> str:
    """Return what the simulation needs, after the bus of this user has failed to start."""
    try:
        pwd.getpwuid(uid)
    except KeyError:
        return f"a user with a name: dbus-daemon refuses uid {uid}, which is not in /etc/passwd"
    return f"a working dbus-daemon: {str(err) or 'it does not answer'}"


def _check_packages() -> None:
    installer = next(filter(shutil.which, ("apt-get", "dnf")), None)
    missing = {}
    if IMPORT_ERROR:
        missing[f"PyGObject for {sys.executable}"] = "python3-gobject-base" if installer == "dnf" else "python3-gi"
    if not shutil.which("dbus-daemon"):
        missing["dbus-daemon"] = "dbus-daemon"
    if not missing:
        return
    needs = " and ".join(missing)
    # A distribution builds PyGObject only for its default Python.
    if installer and (IMPORT_ERROR is None or sys.executable == "/usr/bin/python3"):
        needs += f". As root, run:\n  {installer} install {' '.join(missing.values())}"
    elif installer == "dnf" and os.geteuid() != 0:
        needs += ". On RHEL, run `make demo` once as root, which installs and compiles that"
    raise SimulationUnavailable(needs)


def _find_library(work: Path) -> Path:
    """Return a directory with dbus-fast. It is not that of the agent's libraries, which `make install` ships."""
    python = sysconfig.get_python_version()
    locked = re.search(r"(?m)^dbus-fast==(\S+)(?:.*\\\n)*.*", (CHECKOUT / "packaging/locks/dev.lock").read_text())
    assert locked is not None
    cache = CHECKOUT / f"build/run-simulation-{python}"
    for directory in (cache, CHECKOUT / f".venv/lib/python{python}/site-packages"):
        if os.path.isdir(directory / f"dbus_fast-{locked[1]}.dist-info"):
            return directory
    target = cache if os.access(cache.parent, os.W_OK) else work / "simulation"
    print("Fetching dbus-fast, for a simulated systemd ...", flush=True)
    argv = [CHECKOUT / "tests/demo/fetch-wheels", sys.executable, work, target]
    if subprocess.run(argv, input=locked[0], text=True, check=False).returncode:
        raise SimulationUnavailable("the library dbus-fast, which pip could not fetch")
    return target
