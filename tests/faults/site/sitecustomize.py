"""Python loads this into the daemons of `tests.faults.heads`. The test moves their monotonic clock, and is their DNS.

The name `a-b-c-d.test` has the address a.b.c.d. The file `dns` has "gone", "hung", or the seconds that an answer takes.
The daemon also counts its open files for the test: it is not dumpable, so only root could list them from outside.
"""

import mmap
import os
import socket
import threading
import time
from pathlib import Path
from typing import Any

_DIRECTORY = Path(os.environ["FAULTS_DIRECTORY"])
_monotonic, _getaddrinfo = time.monotonic, socket.getaddrinfo

with (_DIRECTORY / "skipped").open("rb") as _file:
    _skipped = memoryview(mmap.mmap(_file.fileno(), 0, access=mmap.ACCESS_READ)).cast("d")


def _resolve(host: Any, *arguments: Any, **options: Any) -> Any:
    if isinstance(host, str) and host.endswith(".test"):
        while (condition := (_DIRECTORY / "dns").read_text()) == "hung":
            time.sleep(0.05)
        if condition == "gone":
            raise socket.gaierror(socket.EAI_AGAIN, "Temporary failure in name resolution")
        time.sleep(float(condition or 0))
        host = host.removesuffix(".test").replace("-", ".")
    return _getaddrinfo(host, *arguments, **options)


def _report_descriptors(server: socket.socket) -> None:
    while True:
        with server.accept()[0] as connection:
            connection.sendall(b"%d" % len(os.listdir("/proc/self/fd")))


_server = socket.socket(socket.AF_UNIX)
_server.bind(f"\0descriptors-{os.getpid()}")
_server.listen()
threading.Thread(target=_report_descriptors, args=(_server,), daemon=True).start()
time.monotonic = lambda: _monotonic() + _skipped[0]
socket.getaddrinfo = _resolve
