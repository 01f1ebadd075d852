"""The processor time of another process."""

import ctypes
import os
import time


def processor_time(pid: int) -> float:
    """Return the seconds that a process has run, including its threads that have ended.

    /proc has either clock ticks, which are too coarse for an idle agent, or only the threads that still exist.
    """
    clock = ctypes.c_int()
    if error := ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock)):
        raise OSError(error, os.strerror(error))
    return time.clock_gettime(clock.value)
