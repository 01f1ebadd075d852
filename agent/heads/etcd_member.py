"""The members of the etcd cluster that the agents run."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Protocol

from msgspec import Struct


class EtcdMemberStatus(Struct, frozen=True):
    """One member. `head_uid` is empty if no head has its peer URL."""

    head_uid: str
    peer_url: str
    is_voter: bool = True
    """True if the member can vote. Otherwise it is a learner."""
    is_leader: bool = False
    """True if the member says that it is the leader."""
    healthy: bool | None = None
    """True if the member answers and knows a leader. None if it was not asked."""
    id: int = 0
    started: bool = True
    """True if the member has ever run. Until then, etcd does not know its name."""


class LocalEtcdMember(Protocol):
    """This head's member, as the other heads use it through this agent's API."""

    @property
    def peer_url(self) -> str | None:
        """The URL for other members, or None if this head has no member."""
        ...

    @property
    def accepted_by(self) -> Sequence[str]:
        """The uids of the heads whose members accept this head's certificate."""
        ...

    def cross_sign_ca(self, uid: str) -> str | None:
        """Return another head's CA, signed by this head (PEM), or None if no head has this uid. Blocks."""
        ...

    def request(self, path: str, body: bytes) -> AbstractAsyncContextManager[tuple[int, AsyncIterator[bytes]]]:
        """Send a request to this head's member. The context is the HTTP status and the body. Raises Unavailable."""
        ...
