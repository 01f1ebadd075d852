"""The entry of `make run`."""

from __future__ import annotations

import os
import signal
import sys
from pathlib import Path
from types import FrameType

from tests.support.heads import Heads
from tests.system.demo import cluster, here, throwaway

BOLD, PLAIN = ("\033[1m", "\033[0m") if sys.stdout.isatty() else ("", "")


class Stopped(Exception):
    """The process got a signal to end."""


_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)


def _stop(_number: int, _frame: FrameType | None) -> None:
    for number in _ENDING:
        signal.signal(number, signal.SIG_IGN)  # Nothing may interrupt the removal.
    raise Stopped


def main() -> int:
    """Show the agent until Ctrl-C; returns the exit status."""
    if os.geteuid() != 0:
        print("cannot run the agent: this needs root. Run: sudo make run", file=sys.stderr)
        return 1
    for number in _ENDING:
        signal.signal(number, _stop)
    try:
        if size := os.environ.get("HEADS"):
            with Heads() as heads, cluster.agents(heads, size) as output:
                _show(output)
                cluster.serve_power(heads)
        elif Path("/run/systemd/system").is_dir():
            with here.agent() as output:
                _show(output)
                signal.pause()
        else:
            with Heads() as heads, throwaway.agent(heads) as output:
                _show(output)
                signal.pause()
    except Stopped:
        print("\nStopped. Everything was removed.")
    except (RuntimeError, OSError) as err:
        print(f"make run: {err}", file=sys.stderr)
        return 1
    return 0


def _show(output: list[tuple[str, str]]) -> None:
    print(f"\n{BOLD}The agent runs. Try these commands in another terminal, in this directory:{PLAIN}\n")
    for meaning, command in output:
        print(f"  # {meaning}\n  {command}\n")
    print(f"{BOLD}Press Ctrl-C to stop the agent and remove everything.{PLAIN}", flush=True)


if __name__ == "__main__":
    sys.exit(main())
