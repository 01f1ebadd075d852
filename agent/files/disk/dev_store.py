"""The file store of --dev."""

from collections.abc import Sequence
from typing import override

from msgspec.structs import replace

from agent.files.disk.local_store import LocalFileStore
from agent.files.file_entries import FileStat


class TrustingFileStore(LocalFileStore):
    """Trusts the leases of every file system, so that `files.min_age` holds as it is set."""

    @property
    @override
    def has_reliable_leases(self) -> bool:
        return True

    @override
    async def stat_files(self, filenames: Sequence[str]) -> list[FileStat]:
        """On an overlay of two disks, each file has another device than its directory."""
        return [replace(file, on_other_filesystem=False) for file in await super().stat_files(filenames)]
