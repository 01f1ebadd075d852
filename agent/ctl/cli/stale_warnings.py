"""The last lines of a command, and of each frame of --watch."""

import sys

from agent.ctl.client.stale_answers import STALE_ANSWERS
from agent.ctl.display.output import eprint


def print_stale_warnings() -> None:
    """Name the heads that have answered without a quorum since the last call."""
    for warning in STALE_ANSWERS.list_warnings():
        sys.stdout.flush()  # Both streams may go to one file.
        eprint(warning)
    STALE_ANSWERS.clear()  # Only now: for the name of a head, a terminal asks the agent.
