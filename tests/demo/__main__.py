"""The demo of `make run`. The script `start` prepares and runs it."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path
from types import FrameType

from tests.demo import cluster, dev, throwaway
from tests.support.heads import Heads

BOLD, PLAIN = ("\033[1m", "\033[0m") if sys.stdout.isatty() else ("", "")


class Stopped(Exception):
    """The process got a signal to end."""


_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def _stop(_number: int, _frame: FrameType | None) -> None:
    for number in _ENDING:
        # Nothing may interrupt the removal. With SIG_IGN, Python reports a second signal that has already arrived.
        signal.signal(number, lambda *_: None)
    raise Stopped


def main() -> int:
    """Show the agent until Ctrl-C; returns the exit status. The arguments are a directory to remove, and --dev."""
    work = Path(sys.argv[1])
    for number in _ENDING:
        signal.signal(number, _stop)
    try:
        with ExitStack() as stack:
            stack.callback(shutil.rmtree, work)
            if "--dev" in sys.argv or not _boot(stack, os.environ.get("HEADS")):
                _show(stack.enter_context(dev.agent(work)))
            signal.pause()
    except Stopped:
        with suppress(OSError):  # The terminal was closed.
            print("\nStopped. The agent and its data were removed.", flush=True)
    except (RuntimeError, OSError) as err:
        print(f"make run: {err}", file=sys.stderr)
        return 1
    return 0


def _boot(stack: ExitStack, size: str | None) -> bool:
    """Boot a head or a cluster, and show its commands. Returns False if this machine cannot boot one."""
    names = [f"head{one}" for one in range(1, int(size or 1) + 1)]
    print(f"Booting {f'{size} temporary heads' if size else 'a temporary head'} ...", flush=True)
    heads = Heads(checks_answers=False)
    try:
        members = stack.enter_context(heads).boot_all(*names)
    except (RuntimeError, OSError, subprocess.SubprocessError) as err:
        heads.close()
        print(f"That failed ({' '.join(str(err).split())[-200:]}). Running one agent with --dev instead.", flush=True)
        return False
    _show(stack.enter_context(cluster.agents(heads, members) if size else throwaway.agent(*members)))
    if size:
        cluster.serve_power(heads)
    return True


def _show(output: list[tuple[str, str]]) -> None:
    print(f"\n{BOLD}The agent runs. Try these commands in another terminal, in this directory:{PLAIN}\n")
    for meaning, command in output:
        print(f"  # {meaning}\n  {command}\n")
    print(f"{BOLD}Press Ctrl-C to stop the agent and remove its data.{PLAIN}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
