"""Journal lines of cw-headctl itself, for what it changes without the agent."""

import os
from contextlib import suppress
from typing import Any

from agent.config.lookups import LookupTimeout, find_user
from agent.config.system_files import SERVICE_UNIT
from agent.log import journald
from agent.log.agent_lines import COMMAND_IDENTIFIER


class CommandJournal:
    """Writes lines with the fields of the agent's own lines, and with the user who runs the command."""

    def __init__(self, path: str = journald.SOCKET) -> None:
        self._socket_path = path

    def info(self, event: str, **fields: Any) -> None:
        """Log a change. Nothing happens if there is no journal."""
        self._send(event, "info", fields)

    def warning(self, event: str, **fields: Any) -> None:
        """Log a failure."""
        self._send(event, "warning", fields)

    def _send(self, event: str, level: str, fields: dict[str, Any]) -> None:
        uid = os.getuid()
        user = str(uid)
        with suppress(LookupTimeout):
            user = account.name if (account := find_user(uid)) else user
        # With OBJECT_SYSTEMD_UNIT, `journalctl -u` shows root's lines among the agent's (systemd.journal-fields(7)).
        fields |= {"object_systemd_unit": SERVICE_UNIT, "local_uid": uid, "local_user": user}
        journald.send(journald.build_fields(event, level, fields, COMMAND_IDENTIFIER), self._socket_path)
