"""An event loop that does not wait: its clock jumps to the next timer."""

import asyncio
import selectors
from collections.abc import Callable, Coroutine
from concurrent.futures import Executor
from functools import wraps
from typing import Any, Unpack, override


class SkippingLoop(asyncio.SelectorEventLoop):
    """Skips the time until the next timer, unless a socket is ready or a thread works."""

    def __init__(self) -> None:
        super().__init__(selector := _Selector())
        self._skipping = selector
        selector.busy = lambda: self._in_threads > 0
        self._in_threads = 0

    @override
    def time(self) -> float:
        """Return the loop's time, including the skipped seconds."""
        return super().time() + self._skipping.skipped

    @override
    def run_in_executor[*Ts, T](
        self, executor: Executor | None, func: Callable[[Unpack[Ts]], T], *args: *Ts
    ) -> asyncio.Future[T]:
        """Run a function in a thread. Time is not skipped meanwhile."""
        work = super().run_in_executor(executor, func, *args)
        self._in_threads += 1
        work.add_done_callback(self._returned)
        return work

    @override
    async def shutdown_default_executor(self, *timeout: float | None) -> None:
        """Wait for the threads in real time. This has a timeout, which must not be skipped."""
        self._in_threads += 1
        try:
            await super().shutdown_default_executor(*timeout)
        finally:
            self._in_threads -= 1

    def _returned(self, _work: object) -> None:
        self._in_threads -= 1


class VirtualLoop(SkippingLoop):
    """Its clock counts only the skipped time, so a busy machine changes no interval that a test measures."""

    @override
    def time(self) -> float:
        """Return the skipped seconds."""
        return self._skipping.skipped


class _Selector(selectors.EpollSelector):
    def __init__(self) -> None:
        super().__init__()
        self.skipped = 0.0
        self.busy: Callable[[], bool] = lambda: False

    @override
    def select(self, timeout: float | None = None) -> list[tuple[selectors.SelectorKey, int]]:
        """Return the ready sockets. Waits only while threads work."""
        if timeout is None or timeout <= 0 or self.busy():
            return super().select(timeout)
        if not (ready := super().select(0)):
            self.skipped += timeout
        return ready


def without_waiting[**P](test: Callable[P, Coroutine[Any, Any, None]]) -> Callable[P, None]:
    """Run a test in a SkippingLoop. It cannot use asynchronous fixtures."""

    @wraps(test)
    def run(*args: P.args, **kwargs: P.kwargs) -> None:
        with asyncio.Runner(loop_factory=SkippingLoop) as runner:
            runner.run(test(*args, **kwargs))

    return run
