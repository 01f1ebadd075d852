"""`make demo` and `make run`. The script `start` prepares and runs this."""

import shutil
import signal
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from types import FrameType

from tests.demo import dev, throwaway
from tests.demo.demo_site import Site
from tests.demo.story import Story
from tests.demo.tour import show_tour
from tests.demo.transcript import Transcript
from tests.support.heads import Heads

_ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
_FAILURES = (RuntimeError, OSError, subprocess.SubprocessError)


class Stopped(BaseException):
    """The process got a signal to end."""


def _ignore_signals() -> None:
    """Nothing may interrupt the removal. With SIG_IGN, Python reports a second signal that has already arrived."""
    for number in _ENDING:
        signal.signal(number, lambda *_: None)


def _stop(_number: int, _frame: FrameType | None) -> None:
    _ignore_signals()
    raise Stopped


def main(target: str, directory: str, size: str, *options: str) -> int:
    """Run a target of make on `size` heads, and remove the directory. Returns the exit status."""
    work = Path(directory)
    names = [f"head{number}" for number in range(1, int(size) + 1)]
    for number in _ENDING:
        signal.signal(number, _stop)
    try:
        with ExitStack() as stack:
            stack.callback(shutil.rmtree, work)
            try:
                site = None if "--dev" in options else _boot(stack, names, work)
                site = site or dev.start_agents(stack, names, work)
                site.prepare()
                if target == "demo":
                    Story(site, Transcript(site, shows_whole_answers="--full" in options)).tell()
                else:
                    show_tour(site, work)
            finally:
                _ignore_signals()
    except Stopped:
        with suppress(OSError):  # The terminal was closed.
            print("\nStopped. The agent and its data were removed.", flush=True)
        return 130 if target == "demo" else 0
    except _FAILURES as err:
        print(f"make {target}: {err}", file=sys.stderr)
        return 1
    print("The heads and their data were removed. To try them yourself: make run HEADS=3")
    return 0


def _boot(stack: ExitStack, names: Sequence[str], work: Path) -> Site | None:
    """Boot the heads, and start their agents. Returns None if this machine cannot boot one."""
    print(f"Booting {', '.join(names)} ...", flush=True)
    heads = Heads(checks_answers=False)
    try:
        booted = stack.enter_context(heads).boot_all(*names)
    except _FAILURES as err:
        heads.close()
        print(f"That failed ({' '.join(str(err).split())[-200:]}). The agent runs with --dev instead.", flush=True)
        return None
    return throwaway.start_agents(heads, booted, work)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
