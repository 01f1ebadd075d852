"""Writes the files that depend on the configuration, and that only root can write."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import NamedTuple

from agent.base import file_presence
from agent.base.advice import Command, Message, ctl, systemctl
from agent.base.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.forms import FormError
from agent.base.installation import IS_PIP
from agent.config import Config, ConfigError, system_files
from agent.config.auto_file import AUTO_PATH, HEAD_UID, AutoValues, render_auto
from agent.config.loader import find_auto_keys, read_auto, read_text
from agent.ctl.display.errors import CliError, after_changes
from agent.ctl.host import pip_setup, storage_directories
from agent.ctl.host.applied_config import find_differences, primary_unit_names
from agent.ctl.host.command_journal import CommandJournal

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


def write_files(config_path: Path, config: Config, auto: AutoValues) -> WrittenFiles:
    """Create the directories, and write the files that differ from the configuration. Raises CliError.

    `config` was loaded from `config_path` and `auto`.
    """
    os.umask(0o022)  # With a stricter one, the agent could not read new directories.
    uid = config.head.uid
    done: list[str] = []
    try:
        done += _write_auto_file(config_path, config, auto)
        # The directories come before the drop-ins, which name the group of the store.
        done += storage_directories.create_directories(config)
        changed = find_differences(config)
        group = system_files.store_group_id(config.files.root)
        files = system_files.render(config, group, primary_unit_names(config))
        for path in changed:
            replace_file(path, files[path])
            done.append(f"Wrote {path}")
        taken_over = [] if IS_PIP else pip_setup.give_way()
        done += taken_over
    except (OSError, LookupError, CliError, ConfigError, FormError) as err:
        why = _explain_failure(err)
        log.warning("Configuration not applied", audit=1, result="failed", head_uid=uid, reason=str(why), done=done)
        with after_changes(done):
            raise CliError(Message("cannot apply the configuration: {}", why)) from err
    if done:
        log.info("Configuration applied", audit=1, result="done", head_uid=uid, done=done)
    if changed.keys() & system_files.DROP_INS:
        _reload_units()
    units = [unit for path, unit in _DROP_IN_UNITS.items() if path in changed]
    return WrittenFiles(done, units, has_new_code=bool(taken_over))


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
        return Message("{}. Run: {}", Message.of(err), create)
    return Message.of(err)


def _write_auto_file(config_path: Path, config: Config, auto: AutoValues) -> list[str]:
    """Store the site's values of these keys too, so that they stay if the keys disappear. Returns the changes."""
    values = {**auto, **find_auto_keys(config_path, read_text(config_path))}
    if values.get(HEAD_UID) != config.head.uid:
        values.pop(HEAD_UID, None)
    if values == read_auto():
        return []
    replace_file(AUTO_PATH, render_auto(values))
    return [f"Wrote {AUTO_PATH}"]


@after_changes()
def _reload_units() -> None:
    """Load the drop-ins into systemd. Raises CliError."""
    if not system_files.is_booted():
        return
    command = ["systemctl", "--no-ask-password", "daemon-reload"]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise CliError(
            Message("cannot load the new drop-ins: {}. Run: {}", done.stderr.strip(), systemctl("daemon-reload"))
        )
