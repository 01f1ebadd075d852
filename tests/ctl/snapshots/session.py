"""Runs one case through the entry point of cw-headctl, with a fixed user, terminal and working directory."""

import contextlib
import io
import os
import shlex
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import NoReturn

import pytest

from agent.ctl.__main__ import main
from tests.ctl.snapshots.recording import Answer, Case
from tests.ctl.snapshots.server import SOCKET, Request, serving

PROGRAMS = Path(__file__).parent / "bin"
FORMS = ("terminal", "pipe", "json")
_SLEEP = time.sleep


@dataclass
class Run:
    """What a command did."""

    status: int = 0
    writes: list[tuple[str, str]] = field(default_factory=list)
    """The name of a stream and a text, in the order of the writes."""
    programs: list[str] = field(default_factory=list)


class _Output(io.TextIOBase):
    encoding = "utf-8"

    def __init__(self, name: str, run: Run, *, is_terminal: bool) -> None:
        self._name = name
        self._run = run
        self._is_terminal = is_terminal

    def isatty(self) -> bool:
        return self._is_terminal

    def fileno(self) -> int:
        return -1

    def write(self, text: str) -> int:
        if text:
            self._run.writes.append((self._name, text.replace(os.getcwd(), "$PWD")))
        return len(text)


class _Keyboard(io.StringIO):
    def isatty(self) -> bool:
        return True

    def readline(self, size: int = -1, /) -> str:
        line = super().readline(size)
        print(f"<types {line.strip()}>", file=sys.stderr)
        return line


def run_case(case: Case, form: str, respond: Callable[[Request], Answer]) -> Run:
    """Run the command in one of the FORMS."""
    run = Run()
    words = shlex.split(case.command)
    if form == "json":
        words.insert(0, "--json")
    with tempfile.TemporaryDirectory() as directory, contextlib.chdir(directory):
        for name, text in case.files.items():
            Path(name).write_text(text)
        log = Path(directory, "journalctl.log")
        with (
            serving(respond),
            _fixed_process(case, log),
            contextlib.redirect_stdout(_Output("stdout", run, is_terminal=form == "terminal")),
            contextlib.redirect_stderr(_Output("stderr", run, is_terminal=form == "terminal")),
        ):
            try:
                run.status = int(main(words))
            except SystemExit as end:
                run.status = int(end.code or 0)
        if log.exists():
            run.programs = log.read_text().splitlines()
    return run


@contextlib.contextmanager
def _fixed_process(case: Case, log: Path) -> Iterator[None]:
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CW_HEADCTL_SOCKET", SOCKET)
        patch.setenv("PATH", str(PROGRAMS), prepend=os.pathsep)
        patch.setenv("JOURNALCTL_LOG", str(log))
        patch.setenv("TERM", case.term)
        patch.setenv("COLUMNS", str(case.columns))
        for name in ("NO_COLOR", "FORCE_COLOR"):
            patch.delenv(name, raising=False)
        patch.setattr(os, "geteuid", lambda: 0 if case.is_root else 1000)
        patch.setattr(os, "get_terminal_size", lambda _fd=1: os.terminal_size((case.columns, 24)))
        patch.setattr(os, "execvp", _run_and_exit)
        # The wait for a child polls. It must neither advance a fixed clock nor be interrupted.
        patch.setattr(subprocess, "time", SimpleNamespace(sleep=_SLEEP))
        if case.interrupted:
            patch.setattr(time, "sleep", _interrupt)
        if case.typed is None:
            patch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(case.stdin.encode())))
        else:
            patch.setattr(sys, "stdin", _Keyboard(f"{case.typed}\n"))
        yield


def _run_and_exit(_program: str, command: list[str]) -> NoReturn:
    print(subprocess.check_output(command, text=True), end="")
    raise SystemExit(0)


def _interrupt(_seconds: float) -> NoReturn:
    raise KeyboardInterrupt


@contextlib.contextmanager
def fixed_clock(start: float) -> Iterator[None]:
    """Stop the clocks of the module `time` at this Unix time, in UTC. A sleep advances them at once."""
    now = start
    gmtime = time.gmtime
    strftime = time.strftime

    def sleep(seconds: float) -> None:
        nonlocal now
        now += seconds

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "sleep", sleep)
        patch.setattr(time, "time", lambda: now)
        patch.setattr(time, "monotonic", lambda: now)
        patch.setattr(time, "gmtime", lambda seconds=None: gmtime(seconds or now))
        patch.setattr(time, "localtime", time.gmtime)
        patch.setattr(time, "strftime", lambda pattern, moment=None: strftime(pattern, moment or gmtime(now)))
        yield
