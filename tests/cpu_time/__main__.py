"""python -m tests.cpu_time COMMAND...: runs a command that calls `make`, and prints the CPU time of its tests.

It needs root. `build/cpu-times` gets the time of each test, in a file for each phase.
"""

import os
import shutil
import subprocess
import sys
from pathlib import Path

from tests.cpu_time.group import enter_new_group, read_seconds
from tests.cpu_time.report import report

TIMES = Path("build/cpu-times").absolute()


def main(command: list[str]) -> int:
    """Return the exit status of the command."""
    shutil.rmtree(TIMES, ignore_errors=True)
    TIMES.mkdir(parents=True)
    with enter_new_group() as group:
        done = subprocess.run(command, env={**os.environ, "CPU_TIMES": str(TIMES)}, check=False)
        total = read_seconds(group)
    print(*report(TIMES, total), sep="\n")
    return done.returncode


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
