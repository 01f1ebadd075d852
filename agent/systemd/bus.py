"""A D-Bus connection for asyncio: pydbus runs in a thread with a GLib main loop.

Do not use pydbus.SystemBus(): that shared connection ends the process when dbus-daemon stops, and never reconnects.
"""

import asyncio
import contextlib
import re
import threading
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from agent.base.waiting import wait_until

IMPORT_ERROR: str | None = None
"""Why the libraries cannot be used. PyGObject has no wheels, so an installation by pip may lack it."""
try:
    import pydbus
    from gi.repository import Gio, GLib, GObject
except ImportError as err:
    IMPORT_ERROR = str(err)


CLOSED = "closed"
"""The name of a BusError without a connection."""
NO_REPLY = "org.freedesktop.DBus.Error.NoReply"

MAX_PENDING_CALLS = 64
"""dbus-daemon refuses more than 128 pending calls of one connection to the system bus."""

_REMOTE_ERROR = re.compile(r"GDBus\.Error:([\w.]+): (.*)", re.DOTALL)
_JOIN_TIMEOUT = 2.0
"""Seconds to wait for the end of the thread. It is a daemon thread, because it can hang if the bus is dead."""


class BusError(Exception):
    """A failed call. `name` is the name of the D-Bus error, or CLOSED."""

    def __init__(self, name: str, message: str) -> None:
        super().__init__(message)
        self.name = name
        self.message = message


class GLibThread:
    """A thread with a GLib main loop. All GLib callbacks run in this thread."""

    def __init__(self) -> None:
        self._context = GLib.MainContext.new()
        self._loop = GLib.MainLoop(context=self._context)
        self._thread = threading.Thread(target=self._run, name="glib", daemon=True)
        self._thread.start()

    def _run(self) -> None:
        self._context.push_thread_default()
        try:
            self._loop.run()
        finally:
            self._context.pop_thread_default()

    def call_soon(self, work: Callable[[], object]) -> None:
        """Run `work` in the thread, after earlier work."""

        def once(_data: object = None) -> bool:
            work()
            return False

        source = GLib.idle_source_new()
        source.set_priority(GLib.PRIORITY_DEFAULT)
        source.set_callback(once)
        source.attach(self._context)

    def stop(self) -> None:
        """End the thread after its earlier work."""
        self.call_soon(self._loop.quit)
        wait_until(lambda: not self._thread.is_alive(), _JOIN_TIMEOUT)


class BusConnection:
    """A connection to a message bus. Replies and signals arrive in the order in which the bus sent them.

    Always close it. If the garbage collector disposes of the GDBusConnection, the process can deadlock: the collector
    holds the GIL and waits for a lock of GDBus, while the thread of GDBus waits for the GIL.
    """

    def __init__(self, thread: GLibThread, bus: Any) -> None:
        self._thread = thread
        self._con = bus.con
        # GDBus's thread would need the GIL to add the second reference. So add it here.
        self._gobject_reference = GObject.Value(Gio.DBusConnection, bus.con)
        self._subscription_ids: list[int] = []
        self._closed = False
        # Only the GLib thread uses these two.
        self._pending_calls = 0
        self._queued_calls: deque[tuple[Callable[[], None], Callable[[BusError], None]]] = deque()

    @property
    def closed(self) -> bool:
        """Return whether either side has closed the connection."""
        return self._closed

    @staticmethod
    async def open(thread: GLibThread, address: str, on_closed: Callable[[], None]) -> BusConnection:
        """Connect to the bus. Raises BusError. The event loop calls `on_closed` when the bus disconnects.

        There is no timeout: while the bus hangs, so does the thread, and a second attempt would only wait behind it.
        """
        loop = asyncio.get_running_loop()
        opened: asyncio.Future[BusConnection] = loop.create_future()

        def connect() -> None:
            try:
                made = BusConnection(thread, pydbus.connect(address))
            except GLib.Error as err:
                loop.call_soon_threadsafe(_fail, opened, BusError(CLOSED, err.message))
                return
            made._con.connect("closed", lambda *_: loop.call_soon_threadsafe(ended, made))
            loop.call_soon_threadsafe(arrived, made)

        def ended(made: BusConnection) -> None:
            made._closed = True
            on_closed()

        def arrived(made: BusConnection) -> None:
            if opened.done():  # the caller was cancelled
                made._close_and_free()
            else:
                opened.set_result(made)

        thread.call_soon(connect)
        return await opened

    def call(
        self,
        destination: str,
        path: str,
        interface: str,
        member: str,
        arguments: Any = None,
        *,
        timeout: float,
        start: bool = False,
        decode: Callable[[Any], Any] = lambda reply: reply.unpack(),
    ) -> asyncio.Future[Any]:
        """Call a method. The future returns the reply or raises BusError.

        `start` starts the destination if it does not run. `decode` converts the reply, in the GLib thread.
        Calls are sent in order. Calls over MAX_PENDING_CALLS wait, and `timeout` (seconds) starts after that.
        """
        loop = asyncio.get_running_loop()
        answered: asyncio.Future[Any] = loop.create_future()

        def fail(err: BusError) -> None:
            loop.call_soon_threadsafe(_fail, answered, err)

        def finished(con: Any, result: Any) -> None:
            self._pending_calls -= 1
            self._send_queued()
            try:
                reply = decode(con.call_finish(result))
            except GLib.Error as err:
                fail(_to_bus_error(err))
            else:
                loop.call_soon_threadsafe(_succeed, answered, reply)

        def send() -> None:
            self._con.call(
                destination,
                path,
                interface,
                member,
                arguments,
                None,
                Gio.DBusCallFlags.NONE if start else Gio.DBusCallFlags.NO_AUTO_START,
                max(1, round(timeout * 1000)),
                None,
                finished,
            )

        def queue() -> None:
            self._queued_calls.append((send, fail))
            self._send_queued()

        self._thread.call_soon(queue)
        return answered

    def _send_queued(self) -> None:
        while self._queued_calls and self._pending_calls < MAX_PENDING_CALLS:
            send, fail = self._queued_calls.popleft()
            if self._con is None:
                fail(BusError(CLOSED, "the connection is closed"))
                continue
            self._pending_calls += 1
            send()

    def on_signal[T](
        self,
        sender: str,
        interface: str,
        member: str,
        arg0: str | None,
        decode: Callable[[str, Any], T | None],
        on_event: Callable[[T], None],
    ) -> None:
        """Subscribe to a signal.

        `decode(path, arguments)` runs in the GLib thread. The event loop calls `on_event` with its result, except None.
        """
        loop = asyncio.get_running_loop()

        def fired(_con: Any, _sender: str, path: str, _interface: str, _member: str, arguments: Any) -> None:
            event = decode(path, arguments)
            if event is not None:
                loop.call_soon_threadsafe(on_event, event)

        def subscribe() -> None:
            flags = Gio.DBusSignalFlags.NONE
            self._subscription_ids.append(
                self._con.signal_subscribe(sender, interface, member, None, arg0, flags, fired)
            )

        self._thread.call_soon(subscribe)

    async def close(self) -> None:
        """Close and free the connection. Pending calls fail with CLOSED."""
        self._closed = True
        self._close_and_free()
        loop = asyncio.get_running_loop()
        freed = asyncio.Event()
        self._thread.call_soon(lambda: loop.call_soon_threadsafe(freed.set))
        with contextlib.suppress(TimeoutError):  # The thread waits for a bus that hangs to take the last messages.
            async with asyncio.timeout(_JOIN_TIMEOUT):
                await freed.wait()

    def _close_and_free(self) -> None:
        self._thread.call_soon(self._disconnect)
        self._thread.call_soon(self._free)

    def _disconnect(self) -> None:
        for number in self._subscription_ids:
            self._con.signal_unsubscribe(number)
        with contextlib.suppress(GLib.Error):  # the bus has closed its side
            self._con.close_sync(None)
        with contextlib.suppress(GLib.Error):
            self._con.get_stream().close(None)

    def _free(self) -> None:
        del self._con._pydbus  # a reference cycle
        self._con = self._gobject_reference = None
        self._send_queued()


def pack_values(signature: str, *values: Any) -> Any:
    """The arguments of a call, as a GVariant."""
    return GLib.Variant(signature, values)


def unpack_values(dictionary: Any, names: Iterable[str]) -> dict[str, Any]:
    """The values of some keys of a GVariant dictionary (a{sv}), as far as it has them."""
    index = GLib.VariantDict.new(dictionary)
    return {name: value.unpack() for name in names if (value := index.lookup_value(name, None)) is not None}


def _to_bus_error(err: Any) -> BusError:
    if remote := _REMOTE_ERROR.fullmatch(err.message):
        return BusError(remote[1], remote[2])
    if err.matches(Gio.io_error_quark(), Gio.IOErrorEnum.TIMED_OUT):
        return BusError(NO_REPLY, "no answer in time")
    return BusError(CLOSED, err.message)


def _succeed(future: asyncio.Future[Any], value: Any) -> None:
    if not future.done():
        future.set_result(value)


def _fail(future: asyncio.Future[Any], err: BusError) -> None:
    if not future.done():
        future.set_exception(err)
