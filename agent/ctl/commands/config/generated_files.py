"""Writes the files that depend on the configuration, and that only root can write."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from agent.base.disks import file_presence
from agent.base.disks.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.host import selinux
from agent.base.host.installation import IS_PIP
from agent.base.text.advice import Command, Message, ctl, systemctl
from agent.base.text.forms import FormError
from agent.config import Config, ConfigError, system_files
from agent.config.auto_file import AUTO_BACKUP, AUTO_PATH, IGNORE_BACKUP_MARK, AutoValues, render_auto
from agent.config.auto_reader import find_auto_keys, read_auto
from agent.config.parser import read_text
from agent.ctl.display.errors import CliError, after_changes
from agent.ctl.host import pip_setup, storage_directories, unit_groups
from agent.ctl.host.applied_config import primary_unit_names
from agent.ctl.host.command_journal import CommandJournal
from agent.ctl.host.host_settings import select_values_to_store

log = CommandJournal()

_DROP_IN_UNITS = {
    system_files.SERVICE_DROP_IN: system_files.SERVICE_UNIT,
    system_files.SOCKET_DROP_IN: system_files.SOCKET_UNIT,
    system_files.ETCD_DROP_IN: system_files.ETCD_UNIT,
}
"""The drop-ins, each with the unit that has to be restarted for it."""


class WrittenFiles(NamedTuple):
    """The result of `write_files`."""

    done: list[str]
    """A line for each change."""
    units: list[str]
    """The units whose drop-ins have changed."""
    has_new_code: bool
    """True if the units now run another installation of the agent."""


def write_files(config_path: Path, config: Config, auto: AutoValues, *, enables_boot: bool = False) -> WrittenFiles:
    """Create the directories, and write the files that differ from the configuration. Raises CliError.

    `config` was loaded from `config_path` and `auto`. `enables_boot` stands for `setup --boot`.
    """
    os.umask(0o022)  # With a stricter one, the agent could not read new directories.
    with _audit_changes(config) as done:
        # The directories come before the drop-ins, which name the group of the store.
        done += storage_directories.create_directories(config, enables_boot=enables_boot)
        group = system_files.store_group_id(config.files.root)
        done += unit_groups.make_admin_group_local()
        done += _store_chosen_values(config_path, config, auto)
        resolves_store = selinux.is_enabled_or_configured()  # Its policy may forbid systemd to follow the link.
        files = system_files.render(config, group, primary_unit_names(config), resolves_store=resolves_store)
        changed = system_files.compare_files(files, Path.read_text)
        for path in changed:
            replace_file(path, files[path])
            done.append(f"Wrote {path}")
        taken_over = [] if IS_PIP else pip_setup.give_way()
        done += taken_over
    if changed.keys() & system_files.DROP_INS:
        _reload_units()
    units = [unit for path, unit in _DROP_IN_UNITS.items() if path in changed]
    return WrittenFiles(done, units, has_new_code=bool(taken_over))


def remember_site_values(config_path: Path, config: Config, auto: AutoValues, done: list[str]) -> None:
    """Copy the site's values to head-agent.auto.ini, so that they stay if their keys disappear. Raises CliError.

    This is the last step of a command, so one that fails remembers nothing. Adds its changes to `done`.
    """
    with after_changes(done), _audit_changes(config) as changes:
        of_site = find_auto_keys(config_path, read_text(config_path))
        written = _write_auto_file(config, select_values_to_store(config, auto, of_site))
        changes += [line for line in written if line not in done]
    done += changes


@contextmanager
def _audit_changes(config: Config) -> Iterator[list[str]]:
    """Yield a list for the changes, and log them with the outcome. Raises CliError."""
    uid = config.head.uid
    done: list[str] = []
    try:
        yield done
    except (OSError, LookupError, CliError, ConfigError, FormError) as err:
        why = _explain_failure(err)
        log.warning("Configuration not applied", audit=1, result="failed", head_uid=uid, reason=str(why), done=done)
        with after_changes(done):
            raise CliError(Message(t"cannot apply the configuration: {why}")) from err
    if done:
        log.info("Configuration applied", audit=1, result="done", head_uid=uid, done=done)


def replace_file(path: Path, text: str) -> None:
    """Replace a file by one rename. It keeps its owner and mode; everybody can read a new file."""
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    path = path.resolve()
    mode = 0o644
    owner = None
    if file_presence.exists(path):
        status = path.stat()
        mode = status.st_mode & 0o777
        owner = (status.st_uid, status.st_gid)
    try:
        write_atomically(path, text.encode(errors="surrogateescape"), mode, owner)
    except Unavailable as err:
        raise CliError(err.reason) from err


def _explain_failure(err: Exception) -> Message:
    if isinstance(err, OSError):
        return Message.of(f"{err.filename}: {err.strerror}")
    if isinstance(err, LookupError):  # The agent's user or group does not exist.
        create = ctl("setup", root=True) if IS_PIP else Command(("systemd-sysusers",), root=True)
        return Message(t"{Message.of(err)}. Run: {create}")
    return Message.of(err)


def _store_chosen_values(config_path: Path, config: Config, auto: AutoValues) -> list[str]:
    """Store the values that the agent needs for its start. What is stored for the site's own keys does not change."""
    of_site = find_auto_keys(config_path, read_text(config_path))
    unchanged = {key: value for key, value in read_auto(config.state.directory).items() if key in of_site}
    return _write_auto_file(config, select_values_to_store(config, {**auto, **unchanged}, of_site={}))


def _write_auto_file(config: Config, values: AutoValues) -> list[str]:
    """Store the values, and their backup. Returns the changes."""
    text = render_auto(values)
    stale = []
    if find_auto_keys(AUTO_PATH, read_text(AUTO_PATH)) != values:
        stale.append(AUTO_PATH)
    if read_text(AUTO_BACKUP) != text:
        stale.append(AUTO_BACKUP)
    for path in stale:
        replace_file(path, text)
    if os.path.lexists(mark := config.state.directory / IGNORE_BACKUP_MARK):  # Now the backup is that of this head.
        mark.unlink()
    return [f"Wrote {path}" for path in stale]


@after_changes()
def _reload_units() -> None:
    """Load the drop-ins into systemd. Raises CliError."""
    if not system_files.is_booted():
        return
    command = ["systemctl", "--no-ask-password", "daemon-reload"]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise CliError(
            Message(t"cannot load the new drop-ins: {done.stderr.strip()}. Run: {systemctl('daemon-reload')}")
        )
