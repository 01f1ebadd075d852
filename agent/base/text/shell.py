"""Quotes names for the commands that messages offer."""

import os
import shlex


def shell_quote(name: str | os.PathLike[str]) -> str:
    """Return one word for bash that means exactly this name, whatever bytes it has.

    The word is printable, and has no backquote: in messages, backquotes mark where a command begins and ends.
    """
    text = os.fspath(name)
    if text.isprintable() and "`" not in text:
        return shlex.quote(text)
    escaped = (char if char.isprintable() and char not in "\\'`" else _octal_escape(char) for char in text)
    return f"$'{''.join(escaped)}'"


def _octal_escape(char: str) -> str:
    return "".join(f"\\{byte:03o}" for byte in os.fsencode(char))
