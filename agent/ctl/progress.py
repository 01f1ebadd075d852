"""Progress of long requests, for people at a terminal."""

from __future__ import annotations

import contextlib
import sys
import threading
import time
from collections.abc import Iterator

from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.output import sanitize, terminal_width
from agent.ctl.result import CliError

_INTERVAL = 0.5
"""Seconds between two requests for the progress."""


@contextlib.contextmanager
def show_progress(agent: AgentEndpoint, route: str, doing: str) -> Iterator[None]:
    """Show on one line of the terminal what the agent answers at `route`, until the block ends."""
    if not sys.stderr.isatty():
        yield
        return
    ended = threading.Event()
    thread = threading.Thread(target=_draw, args=(agent, route, doing, ended), daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _draw(agent: AgentEndpoint, route: str, doing: str, ended: threading.Event) -> None:
    begun = time.monotonic()
    while not ended.wait(_INTERVAL):
        try:
            progress = request(agent, "GET", route, doing="get the progress", timeout=5.0).data
        except CliError:
            break  # Another head may refuse this route.
        if isinstance(progress, list):  # The steps of a join.
            progress = progress[-1] if progress else None
        step, done, total = ((progress or {}).get(name) for name in ("step", "done", "total"))
        parts = [doing, step, f"{done / total:.0%}" if total else None, f"{time.monotonic() - begun:.0f} s"]
        line = sanitize(", ".join(filter(None, parts)))[: (terminal_width(sys.stderr) or 80) - 1]
        print(f"\r\x1b[K{line}", end="", file=sys.stderr, flush=True)
    print("\r\x1b[K", end="", file=sys.stderr, flush=True)
