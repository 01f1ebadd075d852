"""Makes etcd's members store on their disks that earlier changes are committed.

A member syncs its log when it gets an entry, and not when it learns that an entry is committed (raft's `MustSync`). So
after a power failure it does not know that its last entry counts. With a quorum it finds out. But `--force-new-cluster`
discards such an entry. And if the entry changes the voters, the member starts with the former voters, and may wait for
one that does not return. The next entry takes the commit index to the disk.
"""

import contextlib
from collections.abc import Sequence

from agent.records.etcd.client import EtcdClient
from agent.records.etcd.errors import QuotaExceeded
from agent.records.etcd.key_layout import ROOT
from agent.records.etcd.messages import ListedMember, delete_op

_UNUSED_KEY = f"{ROOT}flush".encode()
"""No agent writes this key. Its deletion is an entry in the log, but makes no revision and no event."""


async def flush_log(client: EtcdClient) -> None:
    """Return when a quorum has on disk that all earlier changes are committed. Raises Unavailable."""
    with contextlib.suppress(QuotaExceeded):  # A full etcd writes its alarm to the log before it refuses.
        await client.txn([], [delete_op(_UNUSED_KEY)])


class DurableVoters:
    """Remembers which voters survive a power failure. The agent that changed them may not have flushed the log."""

    def __init__(self, client: EtcdClient) -> None:
        self.names: frozenset[str] = frozenset()
        """The uids of the heads with such a vote."""
        self._client = client
        self._ids: frozenset[int] = frozenset()

    async def confirm(self, listed: Sequence[ListedMember]) -> None:
        """Flush the log if etcd has listed other voters than before. Raises Unavailable."""
        voters = {member.id: member.name for member in listed if not member.learner}
        if voters.keys() != self._ids:
            await flush_log(self._client)
        self._ids, self.names = frozenset(voters), frozenset(voters.values())
