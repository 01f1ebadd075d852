"""The process of a unit that a benchmark measures."""

from tests.support.heads.head import UNIT, Head, wait_for


def main_process(head: Head, unit: str = UNIT) -> int:
    """Return the PID, on this machine, of a unit's only process. Waits for short-lived children to end."""
    return wait_for(lambda: len(pids := head.processes(unit)) == 1 and pids[0], f"{unit} to have one process")
