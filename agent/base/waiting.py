"""A thread's wait whose timeout holds when the clock is set back.

In a Python that was built for a glibc before 2.30, as that of conda-forge, each timeout of `threading`, `queue` and
`concurrent.futures` follows the wall clock. `time.sleep` and asyncio do not.
"""

import time
from collections.abc import Callable

_FIRST_PAUSE = 0.0002
_LONGEST_PAUSE = 0.02


def wait_until(is_done: Callable[[], bool], timeout: float) -> bool:
    """Poll for so many seconds at most. Returns whether `is_done` has become true."""
    deadline = time.monotonic() + timeout
    pause = _FIRST_PAUSE
    while not is_done():
        if (left := deadline - time.monotonic()) <= 0:
            return False
        time.sleep(min(pause, left))
        pause = min(2 * pause, _LONGEST_PAUSE)
    return True
