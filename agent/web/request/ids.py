"""The id that connects a response with its lines in the journal."""

import re
import secrets
from itertools import count

from agent.log.setup import REQUEST_ID

_VALID_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")


class RequestIds:
    """Numbers the requests of one run of the agent."""

    def __init__(self) -> None:
        self._prefix = secrets.token_hex(4)
        self._numbers = count(1)

    def assign(self, requested: str | None) -> None:
        """Set the id of the current request: the client's own if it is valid, or else the next one."""
        if requested is None or not _VALID_ID.fullmatch(requested):
            requested = f"{self._prefix}-{next(self._numbers):x}"
        REQUEST_ID.set(requested)
