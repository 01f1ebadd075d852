"""Reads the output of `make run`."""

from __future__ import annotations

import subprocess


def read_printed_commands(run: subprocess.Popen[str]) -> list[str]:
    """Wait until `make run` has printed its commands, and return them."""
    assert run.stdout is not None
    said = []
    for line in run.stdout:
        said.append(line)
        if "Press Ctrl-C" in line:
            break
    commands = [line.strip() for line in said if line.startswith("  ") and not line.startswith("  #")]
    assert len(commands) > 5, "".join(said)
    return commands
