"""Progress of long requests, for people at a terminal."""

import contextlib
import sys
import threading
import time
from collections.abc import Callable, Iterator

lazy from rich import progress
lazy from rich.console import Console
lazy from rich.live import Live
lazy from rich.progress import Progress as ProgressBar
lazy from rich.table import Column
lazy from rich.text import Text

from agent.base.api.progress import Progress
from agent.base.text.advice import Message
from agent.ctl.display.formats import sanitize
from agent.ctl.display.output import can_redraw, open_terminal

_INTERVAL = 0.5
"""Seconds between two polls."""
_LINE = threading.Lock()
"""Of several requests at the same time, one at a time shows its progress."""


class Transfer:
    """The progress of a transfer. Without a terminal, its methods do nothing."""

    def __init__(self, display: ProgressBar | None) -> None:
        self._display = display

    def advance(self, size: int) -> None:
        """Count so many more bytes."""
        if self._display:
            self._display.advance(self._display.task_ids[0], size)

    def update(self, done: int, total: int | None = None, label: str | None = None) -> None:
        """Set the bytes that are done and, if given, the total and the label."""
        if self._display:
            task = self._display.task_ids[0]
            self._display.update(task, completed=done, total=total, description=label and sanitize(label))


@contextlib.contextmanager
def show_transfer(label: str, total: int | None) -> Iterator[Transfer]:
    """Show bytes, speed and the time left on one line of the terminal, until the block ends."""
    console = _open_console()
    if console is None:
        yield Transfer(None)
        return
    name = Column(no_wrap=True, overflow="crop", max_width=max(console.width - 56, 8))
    display = progress.Progress(
        progress.TextColumn("{task.description}", markup=False, table_column=name),
        progress.BarColumn(bar_width=None),
        progress.DownloadColumn(binary_units=True, table_column=Column(no_wrap=True)),
        progress.TransferSpeedColumn(table_column=Column(no_wrap=True)),
        progress.TimeRemainingColumn(table_column=Column(no_wrap=True)),
        console=console,
        transient=True,
        redirect_stdout=False,
        refresh_per_second=4,
    )
    display.add_task(sanitize(label), total=total)
    with display:
        yield Transfer(display)


@contextlib.contextmanager
def show_polled(poll: Callable[[], Progress | None], doing: Message | str) -> Iterator[None]:
    """Show on one line of the terminal what `poll` returns, until it returns None or the block ends."""
    console = _open_console()
    if console is None:
        yield
        return
    ended = threading.Event()
    thread = threading.Thread(target=_draw, args=(console, poll, doing, ended), daemon=True)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()


def _open_console() -> Console | None:
    if not can_redraw(sys.stderr):
        return None
    terminal = open_terminal(sys.stderr)
    if terminal is None:
        return None
    colours = "standard" if terminal.coloured else None
    return Console(stderr=True, width=terminal.width, color_system=colours, markup=False, emoji=False)  # type: ignore[arg-type]


def _draw(console: Console, poll: Callable[[], Progress | None], doing: Message | str, ended: threading.Event) -> None:
    begun = time.monotonic()
    while not _LINE.acquire(blocking=False):
        if ended.wait(_INTERVAL):
            return
    with contextlib.ExitStack() as stack:
        stack.callback(_LINE.release)
        live = Live(console=console, transient=True, auto_refresh=False, redirect_stdout=False, redirect_stderr=False)
        stack.callback(live.stop)
        while not ended.wait(_INTERVAL):
            progress = poll()
            if progress is None:
                break
            percent = f"{progress.done / progress.total:.0%}" if progress.total else None
            parts = [str(doing), progress.step, percent, f"{time.monotonic() - begun:.0f} s"]
            live.start()  # Only now, so that a short request prints nothing.
            live.update(Text(sanitize(", ".join(filter(None, parts))), no_wrap=True, overflow="crop"), refresh=True)
