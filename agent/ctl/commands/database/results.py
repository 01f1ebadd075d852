"""The values that the subcommands of `database` return, where the answer of the agent is not enough."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from agent.database.wire import RestorePlan, RestoreResult


class RestoreSource(Struct, frozen=True):
    """The backup for a restore. `size` is bytes."""

    name: str
    size: int
    content: bytes | None = None
    """Set for a file that is not among the agent's backups. The agent may not be able to read it, so it is sent."""


class RestoreProposal(Struct, frozen=True):
    """What the operator confirms before a restore. The agent of an earlier release has no `plan`."""

    source: RestoreSource
    plan: RestorePlan | None


class Restoration(Struct, frozen=True):
    """What `restore` has done. `file` is the backup as the operator has named it."""

    file: str
    result: RestoreResult


class SavedFile(Struct, frozen=True):
    """What `save` has written. These are also the fields of its JSON."""

    file: str
    bytes: int
    records: Mapping[str, int]
    """The number of records, by kind."""
