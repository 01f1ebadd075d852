"""sd_notify(3) and sd_listen_fds(3), from systemd-python.

An installation by pip may lack that library, which has no wheels. systemd would then end the agent because it never
reports its start, so the two protocols are also here in the form that their manual pages give.
"""

import contextlib
import os
import socket

try:
    import systemd.daemon as _library
except ImportError:
    _library = None

_FIRST_FD = 3
"""SD_LISTEN_FDS_START"""


def notify(state: str) -> None:
    """Send a state to systemd, if it has started this process."""
    if _library is not None:
        _library.notify(state)
    elif address := os.environ.get("NOTIFY_SOCKET"):
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
            sock.sendto(state.encode(), f"\0{address[1:]}" if address.startswith("@") else address)


def listen_fds(*, unset_environment: bool = True) -> list[int]:
    """Return the file descriptors that systemd has passed to this process."""
    if _library is not None:
        return list(_library.listen_fds(unset_environment=unset_environment))
    read = os.environ.pop if unset_environment else os.environ.get
    pid, count = read("LISTEN_PID", ""), read("LISTEN_FDS", "")
    if pid != str(os.getpid()) or not count.isdecimal():
        return []
    passed = list(range(_FIRST_FD, _FIRST_FD + int(count)))
    for fd in passed:
        os.set_inheritable(fd, False)  # noqa: FBT003
    return passed
