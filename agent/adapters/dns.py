"""Name lookups that block nothing else while DNS does not answer."""

from __future__ import annotations

import socket
import threading
from concurrent.futures import Future
from typing import Any


def start_lookup(host: Any, port: Any, **options: Any) -> Future[Any]:
    """Run getaddrinfo(3) in a thread of its own.

    A lookup cannot be cancelled. In asyncio's threads, lookups would block all work on the disk, and the agent's exit.
    """
    result: Future[Any] = Future()
    result.set_running_or_notify_cancel()

    def look_up() -> None:
        try:
            result.set_result(socket.getaddrinfo(host, port, **options))
        except (OSError, ValueError) as err:
            result.set_exception(err)

    threading.Thread(target=look_up, name="DNS", daemon=True).start()
    return result
