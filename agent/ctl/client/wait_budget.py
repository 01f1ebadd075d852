"""The value of --lock-timeout. The parser imports it, so it must not load the HTTP client."""

from dataclasses import dataclass


@dataclass
class WaitBudget:
    """The time that a command may still spend waiting. With --all-heads, all heads draw on the same budget."""

    seconds: float
