"""The uid that the agent saves in its state directory."""

import os
from pathlib import Path

from agent.config.values import UID

UID_FILE = "uid"
"""In the state directory. With it, a head keeps its uid if the configuration is lost."""


def saved_uid(state: Path) -> str:
    """Return the uid with which the agent last ran in this state directory, or an empty text."""
    try:  # The caller may be root, and the directory belongs to the agent.
        with open(os.open(state / UID_FILE, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            return UID.parse(os.read(file.fileno(), 64).decode().strip())
    except OSError, ValueError:
        return ""
