"""How the agent runs: installed on a head, or with --dev. `Mode` has every difference that is not a key."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

DEV_MARKER = ".dev-agent"
"""In the directory of --dev, beside the socket. It has the `SystemdAccess` of the last start."""
DEV_CONFIG = "head-agent.ini"
DEV_LOG = "agent.log"
NO_CLUSTER = "an agent with --dev joins no cluster and forms none. To try one, run as root: make run HEADS=3"
USER_UNIT_COMMANDS = {
    r"\bsystemctl ": "systemctl --user ",
    r"\bjournalctl ((?:-n \d+ )?)-u ": r"journalctl --user \1-u ",
}
"""The `commands` for the units of a user."""


class SystemdAccess(StrEnum):
    """The systemd that the agent uses."""

    SYSTEM = "system"
    USER = "user"
    READ_ONLY = "read-only"
    """The system's. The agent changes no unit."""
    NONE = "none"


@dataclass(frozen=True, slots=True)
class Mode:
    """The defaults are those of an installed agent."""

    owner: int | None = None
    """The user who may do on the Unix socket what root may do."""
    systemd: SystemdAccess = SystemdAccess.SYSTEM
    bus_address: str | None = None
    """None: the system bus."""
    no_restart_reason: str = ""
    """Why the agent restarts no service that has failed."""
    trusts_every_filesystem: bool = False
    """`files.min_age` also holds where a lease may not show every user of a file."""
    absent_parts: frozenset[str] = frozenset()
    """What this agent does not have, by the `check` of its findings. Neither the doctor nor GET /readyz misses it."""
    notes: Mapping[str, str] = field(default_factory=dict)
    """Findings of level `ok` that the doctor adds, by `check`."""
    addresses: tuple[str, ...] = ()
    """The addresses of this head, in place of the machine's."""
    refused_routes: Mapping[str, str] = field(default_factory=dict)
    """The reason for each refusal, by method and path."""
    commands: Mapping[str, str] = field(default_factory=dict)
    """Regular expressions for commands that only work on a head, each with the command that works here."""
    log_file: Path | None = None
    """Gets a copy of each line of the terminal, as JSON."""

    def adapt_commands(self, advice: str) -> str:
        """Return the advice with commands that work in this mode."""
        for pattern, command in self.commands.items():
            advice = re.sub(pattern, command, advice)
        return advice
