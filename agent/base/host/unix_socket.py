"""The address of a Unix socket whose path may be too long for one."""

import os
from collections.abc import Callable

_MAX_ADDRESS = 107
"""Bytes (unix(7))."""


def call_with_address(call: Callable[[str], object], path: str) -> None:
    """Call `bind` or `connect` of a Unix socket. A long path is reached through its open directory. Raises OSError."""
    if len(os.fsencode(path)) <= _MAX_ADDRESS:
        call(path)
        return
    directory = os.open(os.path.dirname(path) or ".", os.O_PATH | os.O_DIRECTORY)
    try:
        call(f"/proc/self/fd/{directory}/{os.path.basename(path)}")
    finally:
        os.close(directory)
