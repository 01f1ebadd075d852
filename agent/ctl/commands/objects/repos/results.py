"""The value that `repos ls` returns, and that its view renders."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from agent.ctl.commands.objects.records import RecordedFile


class RepoSummary(Struct, frozen=True):
    """The fields of a repository that the list shows."""

    name: str
    urls: list[str]
    disable: bool | list[bool]
    """One flag, or one for each URL."""
    iso: RecordedFile | None = None

    @property
    def is_disabled(self) -> bool:
        """Whether all of it is disabled. A URL without a flag is enabled."""
        if isinstance(self.disable, bool):
            return self.disable
        return len(self.disable) >= max(1, len(self.urls)) and all(self.disable)


class RepoList(Struct, frozen=True):
    """The repositories, sorted by name."""

    repos: Sequence[RepoSummary]
    platform_command: str | None
