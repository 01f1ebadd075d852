"""The interface of this head's database that membership changes use."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Protocol

from agent.cluster.directories import Membership, MembershipDirectory
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.eviction import RecordSource
from agent.records.record import Record


class HeadDatabase(Protocol):
    """Every method raises Unavailable."""

    async def pause_writes(self, reason: str) -> None:
        """Refuse further writes with this reason, and wait for those in progress."""
        ...

    def resume_writes(self) -> None:
        """Accept writes again."""
        ...

    async def create_sqlite(self, path: Path, records: Sequence[Record]) -> None:
        """Create a new SQLite database with these records."""
        ...

    async def check_etcd_installed(self) -> None:
        """Raise Unavailable, with the commands that install etcd, if there is none."""
        ...

    async def create_etcd(self, directory: MembershipDirectory, records: Sequence[Record]) -> Membership:
        """Start a new etcd cluster of one member with these records."""
        ...

    async def members(self) -> Sequence[EtcdMemberStatus]:
        """Return the members of etcd. Empty if the site runs the etcd."""
        ...

    async def load_newest_records(self) -> RecordSource:
        """Without a quorum, give the store the records of this head's etcd member if they are newer."""
        ...

    async def remove_own_member(self) -> None:
        """Give up this head's etcd member, and wait until it is removed."""
        ...

    async def is_listed(self) -> bool:
        """Return whether another head has this head in its list. True if no other head answers."""
        ...
