"""Waits for a running cleanup on this or another head. Only one runs at a time, and the others get 409 `busy`."""

from __future__ import annotations

import time
from collections.abc import Callable
from dataclasses import replace
from typing import TypeVar

from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import CliError
from agent.ctl.display.output import eprint

T = TypeVar("T")

MAX_WAIT = 3600.0
"""Seconds from the first refusal. If the 15 heads of the largest cluster start together, each has four minutes."""
_FIRST_DELAY = 0.5
_MAX_DELAY = 15.0
"""Seconds between two attempts. Each refusal is a line in the journal."""


class CleanupWait:
    """The wait of one command on one head. All its requests share the deadline and the notice."""

    def __init__(self, agent: AgentEndpoint) -> None:
        self._agent = agent
        self._deadline: float | None = None
        self._delay = _FIRST_DELAY

    @property
    def has_waited(self) -> bool:
        """Whether a request was refused as `busy`."""
        return self._deadline is not None

    def send(self, attempt: Callable[[AgentEndpoint], T], *, retry: Callable[[AgentEndpoint], T] | None = None) -> T:
        """Repeat a request while the agent is busy. After a refusal, `retry` replaces it. Raises the last CliError.

        The request itself is the poll: the agent refuses it before it searches or changes anything.
        """
        while True:
            try:
                return attempt(self._agent)
            except CliError as err:
                if err.code != "busy" or self._has_expired():
                    raise
            if not self.has_waited:
                self._begin()
            self._back_off()
            attempt = retry or attempt

    def _has_expired(self) -> bool:
        return self._deadline is not None and time.monotonic() >= self._deadline

    def _begin(self) -> None:
        self._deadline = time.monotonic() + MAX_WAIT
        # With the question of --all-heads, the other heads could report their references from before the wait.
        self._agent = replace(self._agent, question=None)
        eprint(f"Waiting for another cleanup or maintenance task to end, at most {MAX_WAIT / 60:g} min.")

    def _back_off(self) -> None:
        import random  # A command that does not wait starts without it.

        # Without jitter, heads with the same timer would collide again at each attempt.
        time.sleep(self._delay * random.uniform(0.5, 1.0))
        self._delay = min(2 * self._delay, _MAX_DELAY)
