"""Name lookups that block nothing else while DNS does not answer."""

import ipaddress
import socket
import threading
from concurrent.futures import Future
from typing import Any

_lookups: dict[tuple[object, ...], Future[Any]] = {}
"""The lookups in progress, by their arguments."""


def is_address(host: object) -> bool:
    """Return whether a host is an IP address, which needs no lookup."""
    try:
        ipaddress.ip_address(str(host))
    except ValueError:
        return False
    return True


def start_lookup(host: Any, port: Any, **options: Any) -> Future[Any]:
    """Run getaddrinfo(3) in a thread of its own. Callers with the same arguments share one lookup.

    A lookup cannot be cancelled. In asyncio's threads, lookups would block all work on the disk, and the agent's exit.
    """
    result: Future[Any] = Future()
    result.set_running_or_notify_cancel()
    key = (host, port, *options.items())
    if (running := _lookups.setdefault(key, result)) is not result:
        return running

    def look_up() -> None:
        try:
            try:
                addresses = socket.getaddrinfo(host, port, **options)
            finally:
                del _lookups[key]
            result.set_result(addresses)
        except UnicodeError:  # The idna codec refuses the name before the resolver sees it.
            result.set_exception(socket.gaierror(socket.EAI_NONAME, "it is not a valid host name"))
        except (OSError, ValueError) as err:
            result.set_exception(err)

    try:
        threading.Thread(target=look_up, name="DNS", daemon=True).start()
    except RuntimeError as err:  # The unit has reached its limit of tasks.
        _lookups.pop(key).set_exception(OSError(str(err)))
    return result
