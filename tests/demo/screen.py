"""What `make demo` and `make run` print."""

import json
import sys
import textwrap
from collections.abc import Collection
from typing import Any

_WIDTH = 100


def bold(text: str) -> str:
    """Emphasize a text on a terminal."""
    return f"\033[1m{text}\033[0m" if sys.stdout.isatty() else text


def print_paragraph(text: str) -> None:
    """Print prose after an empty line. Line breaks in it stay."""
    lines = [textwrap.fill(line, _WIDTH, break_on_hyphens=False, break_long_words=False) for line in text.splitlines()]
    print("", *lines, sep="\n", flush=True)


def shorten(value: Any, fields: Collection[str]) -> Any:
    """Keep only these fields, at any depth. An object that loses some gets the key `...`, for `format_json`."""
    if isinstance(value, list):
        return [shorten(item, fields) for item in value]
    if not isinstance(value, dict):
        return value
    kept = {key: shorten(item, fields) for key, item in value.items() if key in fields}
    return kept if len(kept) == len(value) else {**kept, ...: None}


def format_json(value: Any, indent: int = 0) -> str:
    """Format a value with as much on each line as fits. It begins in column `indent`."""
    if isinstance(value, dict):
        brackets = "{}"
        items = [_format_field(key, item, indent) for key, item in value.items()]
    elif isinstance(value, list):
        brackets = "[]"
        items = [format_json(item, indent + 1) for item in value]
    else:
        return json.dumps(value)
    lines = items[:1]
    for item in items[1:]:
        joined = f"{lines[-1]}, {item}"
        if item == "..." or ("\n" not in joined and indent + len(joined) + len("[]],") <= _WIDTH):
            lines[-1] = joined
        else:
            lines.append(item)
    return brackets[0] + f",\n{' ' * (indent + 1)}".join(lines) + brackets[1]


def _format_field(key: Any, value: Any, indent: int) -> str:
    return "..." if key is ... else f'"{key}": {format_json(value, indent + len(key) + 5)}'
