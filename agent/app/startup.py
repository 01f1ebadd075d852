"""Start of the daemon, before it loads anything else: delays a crash loop, and disables core dumps.

systemd before version 254 cannot increase the delay between restarts (RestartSteps=). This module needs only the
standard library, because a crash may happen while the agent loads.
"""

import contextlib
import ctypes
import os
import sys
import time
from collections.abc import Sequence
from pathlib import Path

from agent.log import journald

UNDELAYED_STARTS = 5
"""Starts within `START_WINDOW` that are not delayed."""
START_WINDOW = 300.0
"""Seconds."""
MAX_DELAY = 30.0
"""Seconds. TimeoutStartSec= of systemd is 90."""
_DELAYED_EVENT = "Start delayed"
_PR_SET_DUMPABLE = 4
"""prctl(2)"""


def start_delay(starts: Sequence[float], now: float) -> float:
    """Return the delay in seconds. It begins with 2 s after `UNDELAYED_STARTS`, and doubles with each further start."""
    recent = sum(0 <= now - start < START_WINDOW for start in starts)
    return 0.0 if recent < UNDELAYED_STARTS else min(2.0 ** (recent - UNDELAYED_STARTS + 1), MAX_DELAY)


def delay_frequent_starts() -> None:
    """Record this start, and wait if there were too many."""
    if (path := _history_path()) is None:
        return
    with contextlib.suppress(OSError, ValueError):
        starts = [float(line) for line in path.read_text("ascii").split()] if path.exists() else []
        now = time.monotonic()
        path.write_text("\n".join(map(str, [*starts[-20:], now])), "ascii")
        if seconds := start_delay(starts, now):
            _log_delay(len(starts), seconds)
            time.sleep(seconds)


def clear_start_history() -> None:
    """Forget all starts, because this one did not fail."""
    if (path := _history_path()) is not None:
        with contextlib.suppress(OSError):
            path.unlink()


def disable_core_dumps() -> None:
    """Disable core dumps, and access to the memory by other processes of the same user. The memory has private keys.

    LimitCORE=0 has no effect if core dumps are piped to a program (core(5)).
    """
    ctypes.CDLL(None).prctl(_PR_SET_DUMPABLE, 0, 0, 0, 0)


def _log_delay(starts: int, seconds: float) -> None:
    facts = {"starts": starts, "seconds": f"{seconds:g}", "todo": "the lines before this one say why the agent ended"}
    line = journald.build_fields(_DELAYED_EVENT, "warning", facts, "clusterware-head-agent")
    if journald.stderr_is_journal():
        journald.send(line)
    else:
        print(dict(line)["MESSAGE"], file=sys.stderr)


def _history_path() -> Path | None:
    directory = os.environ.get("RUNTIME_DIRECTORY")
    return Path(directory) / "starts" if directory else None
