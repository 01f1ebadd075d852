"""What `make demo` and `make run` print."""

from __future__ import annotations

import json
import sys
from typing import Any

NO_SERVICES = "they need root and containers, or your own systemd (systemctl --user) with D-Bus and PyGObject"
_WIDTH = 116


def bold(text: str) -> str:
    """Emphasize a text on a terminal."""
    return f"\033[1m{text}\033[0m" if sys.stdout.isatty() else text


def format_json(value: Any, indent: int = 0) -> str:
    """Format a value with as much on each line as fits. It begins in column `indent`."""
    text = json.dumps(value)
    if indent + len(text) <= _WIDTH or not isinstance(value, dict | list):
        return text
    if isinstance(value, dict):
        items = [f'"{key}": {format_json(item, indent + len(key) + 5)}' for key, item in value.items()]
    else:
        items = [format_json(item, indent + 1) for item in value]
    lines = items[:1]
    for item in items[1:]:
        joined = f"{lines[-1]}, {item}"
        if "\n" not in joined and indent + len(joined) < _WIDTH:
            lines[-1] = joined
        else:
            lines.append(item)
    return text[0] + f",\n{' ' * (indent + 1)}".join(lines) + text[-1]
