"""What the scripts of the deb do, for an installation by pip: install, upgrade, remove, and give way to a package."""

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from agent.base.disks import file_presence
from agent.base.disks.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.host.installation import DATA, PACKAGE
from agent.config import system_files
from agent.config.auto_file import AUTO_BACKUP
from agent.config.system_files import AGENT_UNIT, ETCD_UNIT, SERVICE_UNIT, SOCKET_UNIT
from agent.ctl.display.errors import CliError
from agent.ctl.display.output import eprint
from agent.ctl.host import pip_files, unit_groups

_RESERVE_PORTS = ("/usr/lib/systemd/systemd-sysctl", "--prefix=/net/ipv4/ip_local_reserved_ports")


def create_accounts() -> list[str]:
    """Make the agent's user and the groups, if they are missing. Returns lines to print. Raises CliError."""
    done = unit_groups.make_admin_group_local()  # First: after a look-up that hangs, sysusers would choose a number.
    _run("systemd-sysusers", str(DATA / f"{AGENT_UNIT}.sysusers"))
    return done


def find_python() -> Path:
    """Return the Python for the units. A virtual environment has several names for it, and the units need one."""
    if sys.prefix != sys.base_prefix:
        return Path(sys.prefix, "bin/python")
    return Path(sys.executable).resolve()


def find_changes() -> dict[Path, str | None]:
    """Return the files that `install` would write, with their texts. None is for a file that it would remove."""
    wanted = pip_files.render(find_python(), PACKAGE)
    written = pip_files.read_written()
    changes: dict[Path, str | None] = dict.fromkeys(written.keys() - wanted.keys())
    for path, text in wanted.items():
        # pip and pipx may have put their own programs there.
        is_foreign = path in pip_files.PROGRAMS and path not in written and file_presence.exists(path)
        if written.get(path) != text and not is_foreign:
            changes[path] = text
    return changes


def install() -> list[Path]:
    """Write the files of this installation, and load them. Returns those that have changed. Raises CliError."""
    changes = find_changes()
    for path, text in changes.items():
        if text is None:
            path.unlink()
            continue
        path.parent.mkdir(parents=True, exist_ok=True)
        try:
            write_atomically(path, text.encode(), 0o755 if path in pip_files.PROGRAMS else 0o644)
        except Unavailable as err:
            raise CliError(f"cannot install the agent's units: {err.reason}") from err
    if changes:
        _load_files()
    if pip_files.SYSCTL in changes and system_files.is_booted():
        _try(*_RESERVE_PORTS)
    return list(changes)


def give_way() -> list[str]:
    """Remove the files of an installation by pip, which hide those of a package. Returns what was done."""
    written = pip_files.read_written()
    if not written:
        return []
    enabled = [unit for unit in (SOCKET_UNIT, SERVICE_UNIT) if is_enabled(unit)]
    _remove_files(written)
    if enabled:  # Their links lead to the removed files.
        _run("systemctl", "reenable", "--quiet", "--no-reload", *enabled)
    _load_files()
    return [f"Removed the units of an installation by pip from {pip_files.PREFIX}: this package takes its place"]


def remove(socket: Path) -> list[Path]:
    """Stop the agent, and remove what `setup` has written, except for the configuration. Returns the files."""
    if system_files.is_booted():
        _try("systemctl", "stop", SOCKET_UNIT, SERVICE_UNIT, ETCD_UNIT)
        subprocess.run(["systemctl", "reset-failed", f"{AGENT_UNIT}*"], capture_output=True, check=False)
        _remove_files(path for path in {socket, Path(f"/run/{AGENT_UNIT}.sock")} if path.is_socket())
        shutil.rmtree(f"/run/{AGENT_UNIT}", ignore_errors=True)
    _try("systemctl", "disable", "--quiet", "--no-reload", SOCKET_UNIT, SERVICE_UNIT)
    generated = (system_files.POLKIT_RULE, *system_files.DROP_INS, AUTO_BACKUP)
    files = [*filter(os.path.lexists, generated), *pip_files.read_written()]
    _remove_files(files)
    for drop_in in system_files.DROP_INS:
        with suppress(OSError):  # It has drop-ins of the administrator.
            drop_in.parent.rmdir()
    _load_files()
    return files


def _remove_files(paths: Iterable[Path]) -> None:
    for path in paths:
        path.unlink(missing_ok=True)


def _load_files() -> None:
    _try("journalctl", "--update-catalog")
    if system_files.is_booted():
        _run("systemctl", "daemon-reload")


def is_enabled(unit: str) -> bool:
    """Return whether a unit is enabled."""
    return subprocess.run(["systemctl", "is-enabled", unit], capture_output=True, check=False).returncode == 0


def _run(*command: str) -> None:
    """Run a command. Raises CliError."""
    try:
        done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    except OSError as err:
        raise CliError(f"`{shlex.join(command)}` failed: {err.strerror}") from err
    if done.returncode:
        raise CliError(f"`{shlex.join(command)}` failed: {' '.join(done.stderr.split())}")


def _try(*command: str) -> None:
    """Run a command, and print its failure."""
    try:
        _run(*command)
    except CliError as err:
        eprint(str(err))
