"""Loads the configuration, and compares it with the files that `cw-headctl config apply` writes."""

import os
import subprocess
from pathlib import Path

from agent.base.text.advice import Message, Text
from agent.base.text.service_names import find_known_aliases
from agent.config import Config, ConfigError, check_readable, load, system_files
from agent.config.auto_file import AutoValues
from agent.config.etcd_ports import check_port_changes
from agent.config.lookups import LookupTimeout
from agent.ctl.display.errors import CliError, ExitStatus


def load_config(path: Path, auto: AutoValues | None = None) -> Config:
    """Return the configuration if the agent can read and use it. Raises CliError."""
    try:
        config = load(path, {}, auto=auto)
        check_readable(path, system_files.AGENT_USER)
    except ConfigError as err:
        if os.geteuid() != 0 and err.is_denied:
            raise CliError(Message(t"{err}: use sudo"), ExitStatus.DENIED) from None
        raise CliError(err.message) from None
    if problem := system_files.find_unusable_value(config):
        raise CliError(f"{path}: {problem}")
    return config


def refuse_unusable_ports(config: Config, path: Path) -> None:
    """Raise CliError if etcd could not listen at a port that changes. Call it before anything is stored."""
    try:
        check_port_changes(config, path)
    except ConfigError as err:
        raise CliError(err.message) from None


def format_warnings(config: Config) -> list[Text]:
    """Return a line for each warning about the file. They do not change the exit status."""
    return [Message(t"Warning: {text}") for text in config.warnings]


def find_differences(config: Config) -> dict[Path, str | None]:
    """Return the files that do not match the configuration, with their present text. Raises CliError."""
    try:
        group = system_files.store_group_id(config.files.root)
    except LookupTimeout as err:
        raise CliError(err.message) from None
    return system_files.find_differences(config, Path.read_text, group, primary_unit_names(config))


def primary_unit_names(config: Config) -> list[str]:
    """Return the primary names of units that the configuration names by an alias. Empty if systemd does not run."""
    names = [name if name.endswith(".service") else f"{name}.service" for name in config.services.patterns]
    names = [name for name in names if not set(name) & set("*?[")]
    if not names or not system_files.is_booted():
        return []
    command = ["systemctl", "--no-ask-password", "show", "--property=Id", "--value", "--", *names]
    units = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False).stdout.split()
    units += find_known_aliases(names).values()
    return sorted({unit for unit in units if unit.endswith(".service")} - set(names))


def describe_differences(config: Config) -> list[str]:
    """Return a line for each file that does not match the configuration."""
    return [f"{path} {'differs' if present else 'is missing'}" for path, present in find_differences(config).items()]
