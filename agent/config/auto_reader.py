"""Reads head-agent.auto.ini, or its backup. `auto_file` describes and renders the file."""

import os
from pathlib import Path

from agent.base.disks import file_presence
from agent.config.auto_file import AUTO_BACKUP, AUTO_KEYS, AUTO_PATH, IGNORE_BACKUP_MARK
from agent.config.parser import ParsedFile, locate_keys, parse_file, read_text
from agent.config.saved_uid import UID_FILE


def read_auto(state: Path) -> dict[str, str]:
    """Return the values of head-agent.auto.ini, which need not exist. Raises ConfigError."""
    return select_auto_keys(parse_auto(find_auto_file(state)))


def locate_auto(state: Path, key: str) -> str:
    """Return the file and the line of a value of `read_auto`. Raises ConfigError."""
    return locate_keys(parse_auto(find_auto_file(state)))[key]


def find_auto_keys(path: Path, text: str) -> dict[str, str]:
    """Return the values that the site's configuration has for the keys of head-agent.auto.ini. Raises ConfigError."""
    return select_auto_keys(parse_file(path, text))


def find_auto_file(state: Path) -> Path:
    """Return head-agent.auto.ini, or its backup if the file is gone and the backup is that of this head."""
    if os.path.lexists(AUTO_PATH):
        return AUTO_PATH
    try:  # A machine without a state was reset, or is a clone.
        is_own = file_presence.lexists(state / UID_FILE) and not file_presence.lexists(state / IGNORE_BACKUP_MARK)
    except OSError:  # An operator may not look there.
        is_own = True
    return AUTO_BACKUP if is_own else AUTO_PATH


def parse_auto(path: Path) -> ParsedFile:
    return parse_file(path, read_text(path))


def select_auto_keys(parsed: ParsedFile) -> dict[str, str]:
    values = {f"{section}.{name}": value for section in parsed for name, (_, value) in parsed[section].items()}
    return {key: str(values[key]) for key in AUTO_KEYS if values.get(key)}
