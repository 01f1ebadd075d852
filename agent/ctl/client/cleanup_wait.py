"""Waits for a running cleanup on this or another head. Only one runs at a time, and the others get 409 `busy`."""

import time
from collections.abc import Callable
from dataclasses import replace
lazy import random  # A command that does not wait starts without it.

from agent.base.text.advice import Message, head, moment
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.wait_budget import WaitBudget
from agent.ctl.display.errors import CliError
from agent.ctl.display.output import eprint

DEFAULT_WAIT = 3600.0
"""Seconds on each head. If the 15 heads of the largest cluster start together, each has four minutes."""
_FIRST_DELAY = 0.5
_MAX_DELAY = 15.0
"""Seconds between two attempts. Each refusal is a line in the journal."""


class CleanupWait:
    """The wait of one command on one head. All its requests share the budget and the notice."""

    def __init__(self, agent: AgentEndpoint, budget: WaitBudget | None = None) -> None:
        self._agent = agent
        self._budget = budget or WaitBudget(DEFAULT_WAIT)
        self._delay = _FIRST_DELAY
        self.has_waited = False

    def send[T](self, attempt: Callable[[AgentEndpoint], T], *, retry: Callable[[AgentEndpoint], T] | None = None) -> T:
        """Repeat a request while the agent is busy. After a refusal, `retry` replaces it. Raises the last CliError.

        The request itself is the poll: the agent refuses it before it searches or changes anything.
        """
        deadline = time.monotonic() + self._budget.seconds
        while True:
            try:
                return attempt(self._agent)
            except CliError as err:
                if err.code != "busy" or self._budget.seconds <= 0:
                    raise
                if not self.has_waited:
                    self._begin(err)
            self._back_off(deadline)
            attempt = retry or attempt

    def _begin(self, refusal: CliError) -> None:
        self.has_waited = True
        # With the search ID of --all-heads, the other heads could report their references from before the wait.
        self._agent = replace(self._agent, search_id=None)
        eprint(_describe_wait(refusal, self._budget.seconds))

    def _back_off(self, deadline: float) -> None:
        remaining = max(deadline - time.monotonic(), 0)
        # Without jitter, heads with the same timer would collide again at each attempt.
        pause = min(self._delay * random.uniform(0.5, 1.0), remaining)
        time.sleep(pause)
        self._budget.seconds = remaining - pause
        self._delay = min(2 * self._delay, _MAX_DELAY)


def _describe_wait(refusal: CliError, seconds: float) -> Message:
    limit = f"{round(seconds, 1):g} s" if seconds % 60 else f"{seconds / 60:g} min"
    match refusal.data:
        case {"holder": str(holder), "work": str(work), "since": str(since)}:
            return Message(
                t"Waiting for {head(holder, 'head ')} to {work}, which it began {moment(since, 'at ')}. This "
                t"command waits at most {limit}."
            )
        case _:  # Work that does not take the cluster's lock, such as a backup.
            return Message(t"Waiting for another task to end, at most {limit}. The agent says: {refusal.reason}")
