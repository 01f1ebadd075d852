"""What systemd waits for during a stop, and how to end the wait. Pure."""

import math
from datetime import UTC, datetime

from agent.base.text.advice import Message, command, moment, operands
from agent.base.text.formatting import rfc3339
from agent.systemd.units import Unit

SLOW_STOP = 5.0
"""Seconds after which a stop is explained."""
KILL = ("systemctl", "kill", "--signal=KILL")

_AWAITED = {
    "stop": "its ExecStop= command to end",
    "stop-post": "its ExecStopPost= command to end",
    "stop-watchdog": "its processes to exit after the missed watchdog",
    "stop-sigkill": "its processes to exit after SIGKILL",
    "final-sigkill": "its remaining processes to exit after SIGKILL",
    "final-sigterm": "its remaining processes to exit",
}
"""Sub-state -> what systemd waits for."""


def describe_stop_wait(unit: Unit) -> Message:
    """Say what systemd waits for, and until when."""
    awaited = _AWAITED.get(unit.sub_state, "its processes to exit")
    wait = Message(t"systemd waits for {awaited}")
    if unit.stop_deadline == math.inf:
        return Message(t"{wait}, without a timeout (TimeoutStopSec=infinity)")
    if not unit.stop_deadline:
        return wait
    deadline = rfc3339(datetime.fromtimestamp(unit.stop_deadline, UTC))
    return Message(t"{wait}, {moment(deadline, 'until ')} (TimeoutStopSec=)")


def advise_ending_wait(unit: Unit) -> Message:
    """Advise how to end the wait. The warning comes first, because a screen sets the command off after it."""
    if unit.sub_state.endswith("-sigkill"):
        return Message(t"A process that survives SIGKILL usually waits for a disk or an NFS server")
    return Message(
        t"Ending the wait kills the daemon, and its unsaved data is lost. Do not do that to a database that is "
        t"still saving. To kill it, run `{command(*KILL, *operands(unit.name), root=True)}`"
    )
