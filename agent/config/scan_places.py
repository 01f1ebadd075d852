"""Checks the paths that a site has put into `[files] scan_also`, for `config check`."""

import os
from pathlib import Path
from typing import NamedTuple

from agent.base.host.names import SERVICE_UNIT
from agent.base.text.advice import Message, systemctl
from agent.config.read_permission import sandbox_problem


class PlaceProblem(NamedTuple):
    """Why the agent cannot read a path, and what to do."""

    reason: str
    advice: Message


def find_place_problem(path: str, *, is_sandboxed: bool) -> PlaceProblem | None:
    """Look at a path with the caller's permissions. Blocks. Raises OSError, such as PermissionError."""
    change = Message(t"change [files] scan_also, then run `{systemctl('reload', SERVICE_UNIT)}`")
    if is_sandboxed and (problem := sandbox_problem(Path(path))):
        return PlaceProblem(problem, Message(t"move it elsewhere, {change}"))
    try:
        os.close(os.open(f"{path}/." if os.path.isdir(path) else path, os.O_RDONLY | os.O_NONBLOCK))
    except FileNotFoundError, NotADirectoryError:
        return PlaceProblem(f"{path} does not exist", change)
    return None
