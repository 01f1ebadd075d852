"""Runs blocking work on files in a thread."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Executor
from typing import TypeVar

from agent.base.errors import Unavailable

T = TypeVar("T")


async def run_in_thread(
    action: str, work: Callable[[], T], *, executor: Executor | None = None, name_file: bool = False
) -> T:
    """Run `work` in a thread of `executor`, or of the event loop. Raises Unavailable for an OSError.

    `action` completes "cannot". With `name_file`, the error also says which file failed.
    """
    try:
        if executor is None:
            return await asyncio.to_thread(work)  # It passes the request's ID on to the log.
        return await asyncio.get_running_loop().run_in_executor(executor, work)
    except OSError as err:
        place = f"{err.filename}: " if name_file and err.filename else ""
        raise Unavailable(f"cannot {action}: {place}{err.strerror}") from err
