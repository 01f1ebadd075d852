"""The sizes of files for which an object records none."""

from __future__ import annotations

from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.objects import Fields, ObjectKind
from agent.ctl.display.errors import CliError


class FileSizes:
    """Asks the agent once for each file."""

    def __init__(self, agent: AgentEndpoint, kind: ObjectKind) -> None:
        self._agent = agent
        self._kind = kind
        self._sizes: dict[str, int | None] = {}

    def complete(self, fields: Fields) -> Fields:
        """Return the fields of an object. A file without a recorded size has that of the head's copy, if it has one."""
        completed = dict(fields)
        for field in self._kind.files:
            file = fields.get(field)
            if file and file.get("size") is None:
                if file["filename"] not in self._sizes:
                    self._sizes[file["filename"]] = self._request_size(fields["uid"], field)
                completed[field] = {**file, "size": self._sizes[file["filename"]]}
        return completed

    def _request_size(self, uid: str, field: str) -> int | None:
        stat = self._kind.endpoints.stat(field).at(uid)
        try:
            return request(self._agent, stat, doing="ask for the size of a file").data.size
        except CliError as err:
            if not err.http_status:
                raise
            return None
