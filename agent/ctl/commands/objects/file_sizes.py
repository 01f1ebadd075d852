"""The sizes of files for which an object records none."""

from __future__ import annotations

from msgspec import structs

from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.records import ReceivedObject, RecordedFile
from agent.ctl.display.errors import CliError


class FileSizes:
    """Looks up the sizes of this head's copies, with one request for each file."""

    def __init__(self, agent: AgentEndpoint) -> None:
        self._agent = agent
        self._sizes: dict[str, int | None] = {}

    def complete(self, stored: ReceivedObject) -> dict[str, RecordedFile]:
        """Return the files of an object by field. One without a recorded size gets that of the head's copy, if any."""
        files = stored.files
        for field, file in files.items():
            if file.size is not None:
                continue
            if file.filename not in self._sizes:
                self._sizes[file.filename] = self._request_size(stored, field)
            files[field] = structs.replace(file, size=self._sizes[file.filename])
        return files

    def _request_size(self, stored: ReceivedObject, field: str) -> int | None:
        stat = stored.kind.endpoints.stat(field).at(stored.uid)
        try:
            return request(self._agent, stat, doing="ask for the size of a file").data.size
        except CliError as err:
            if not err.http_status:
                raise
            return None
