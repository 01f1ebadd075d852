"""Lets root read files of the state directory, where the agent could put a link, a pipe or a huge file."""

import json
import os
from pathlib import Path
from typing import Any

_MAX_JSON_BYTES = 65536


def read_json_object(path: Path) -> dict[str, Any] | None:
    """Return the object in a small JSON file, or None if it cannot be read. Blocks."""
    try:
        with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
            content = json.loads(os.read(file.fileno(), _MAX_JSON_BYTES))
    except OSError, ValueError, RecursionError:
        return None
    return content if isinstance(content, dict) else None
