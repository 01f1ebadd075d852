"""Points a newcomer to --dev on a machine that is not a head. It uses no library, so that `doctor` can import it."""

import os
import shutil
import sys
from pathlib import Path

from agent.base.disks import file_presence
from agent.base.text.advice import Command, Message, command

_PROGRAM = "clusterware-head-agent"


def suggest_dev(config: Path, systemd_runtime: Path = Path("/run/systemd/system")) -> Message | None:
    """Return the advice to use --dev if there is neither a running systemd nor this configuration file."""
    try:
        if systemd_runtime.is_dir() or file_presence.exists(config):
            return None
    except OSError:  # The configuration may exist.
        return None
    return Message(t"a head needs systemd and a configuration. To try the agent without them, run: {_dev_command()}")


def _dev_command() -> Command:
    """Return the command line for this installation, whose programs may not be in the PATH."""
    if shutil.which(_PROGRAM):
        return command(_PROGRAM, "--dev")
    beside = Path(sys.argv[0]).absolute().parent
    if program := shutil.which(_PROGRAM, path=f"{beside}{os.pathsep}{beside.parent / 'sbin'}"):
        return command(program, "--dev")
    return command(sys.executable, "-m", "agent", "--dev")
