"""`python -m tests.demo.simulated_agent BUS --dev DIRECTORY`: an agent whose systemd is the simulated one at BUS."""

import sys
from dataclasses import replace
from functools import partial
from pathlib import Path

from agent.__main__ import build_parser, main_dev
from agent.base.text.advice import CTL, Command, Message, ctl
from agent.config.mode import Mode, SystemdAccess


def _make_mode(bus_address: str, directory: Path) -> Mode:
    from agent.app.dev import dev_mode  # The agent imports its libraries first, in its own way.

    mode = dev_mode(directory, SystemdAccess.USER, bus_address)

    def adapt_command(given: Command) -> Command | Message:
        if given.words[:3] == (CTL, "services", "logs"):  # Only the agent has lines about a simulated service.
            return ctl("logs", "--unit", given.words[3], on=given.on)
        return mode.adapt_command(given)

    notes = {"services": "those of a simulated systemd: they have no processes and no journal"}
    return replace(mode, notes=notes, adapt_command=adapt_command)


if __name__ == "__main__":
    sys.exit(main_dev(build_parser().parse_args(sys.argv[2:]).dev, partial(_make_mode, sys.argv[1])))
