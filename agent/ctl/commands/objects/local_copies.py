"""What the records do not say about an object's files: the size of some, and the release of a kernel."""

from msgspec import structs

from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.records import ReceivedObject, RecordedFile
from agent.ctl.display.errors import CliError
from agent.images.wire import FileReference, StatMeta

_Stat = ApiResponse[FileReference, StatMeta]


class LocalCopies:
    """Looks at this head's copies, with one request for each file."""

    def __init__(self, agent: AgentEndpoint) -> None:
        self._agent = agent
        self._stats: dict[str, _Stat | None] = {}

    def add_sizes(self, stored: ReceivedObject) -> dict[str, RecordedFile]:
        """Return the files of an object by field. One without a recorded size gets that of the head's copy, if any."""
        files = stored.files
        for field, file in files.items():
            if file.size is None and (stat := self._stat(stored, field)):
                files[field] = structs.replace(file, size=stat.data.size)
        return files

    def find_kernel_release(self, stored: ReceivedObject) -> str | None:
        """Return the release of an object's kernel, if the head has a copy whose header names it."""
        stat = self._stat(stored, "kernel") if "kernel" in stored.files else None
        return stat.meta.get("release") if stat else None

    def _stat(self, stored: ReceivedObject, field: str) -> _Stat | None:
        filename = stored.files[field].filename
        if filename not in self._stats:
            endpoint = stored.kind.endpoints.stat(field).at(stored.uid)
            try:
                self._stats[filename] = request(self._agent, endpoint, doing="ask for the size of a file")
            except CliError as err:
                if not err.http_status:
                    raise
                self._stats[filename] = None
        return self._stats[filename]
