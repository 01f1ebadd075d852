"""The state of each head, and whether this head may act on it. Pure functions; times are arguments."""

from collections.abc import Callable, Mapping
from datetime import datetime
from enum import StrEnum
from typing import NamedTuple

import msgspec
from msgspec import Struct

from agent.base.api.wire import OpenEnum
from agent.tls.cluster_members import ClusterMembers, Head


class HeadState(StrEnum):
    """The states of a head."""

    UP = "up"
    SUSPECT = "suspect"
    DOWN = "down"
    UNKNOWN = "unknown"
    MAINTENANCE = "maintenance"
    """Set by an operator for a limited time. The failure detector never reports it."""


class QuorumState(OpenEnum):
    """Tells whether this head may act on the states of the others."""

    ALONE = "alone"
    MAJORITY = "majority"
    MINORITY = "minority"


class HeadStatus(Struct, frozen=True):
    """The state of one head, as the API shows it. Times are RFC 3339 UTC, or null if nothing was ever heard."""

    state: HeadState
    last_seen: str | None = None
    since: str | None = None
    """When it entered this state, as far as this head knows."""
    heard_by: Mapping[str, float] = {}
    """The heads that receive its heartbeats, and how many seconds ago they last did."""


class ClusterView(NamedTuple):
    """The states of all heads at one moment."""

    quorum_state: QuorumState
    source: str
    """`local`: this head's own observation. `agreed`: the same on all heads."""
    statuses: Mapping[str, HeadStatus]
    stopped_for: Mapping[str, float] = {}
    """For how many seconds each head has been down that announced its stop."""

    def heads_in_state(self, state: HeadState) -> set[str]:
        """Return the uids of the heads in this state."""
        return {uid for uid, status in self.statuses.items() if status.state is state}


ClusterViewSource = Callable[[ClusterMembers, datetime], ClusterView]
"""Returns the states of the members at a time of the wall clock."""


def quorum_state(heads: int, *, can_write: bool) -> QuorumState:
    """Return whether a head may act on the states of others: exactly if it can write to the database.

    The number of heads that it hears does not matter. After a network cut, at most one side has the quorum.
    """
    if heads <= 1:
        return QuorumState.ALONE
    return QuorumState.MAJORITY if can_write else QuorumState.MINORITY


def is_time(text: str) -> bool:
    """Return whether a text of a record is a time with a zone, so that it can be compared with the clock."""
    try:
        return datetime.fromisoformat(text).tzinfo is not None
    except ValueError:
        return False


def maintenance_end(head: Head | None, now: datetime) -> str | None:
    """Return when the maintenance of a head ends, RFC 3339 UTC. None if it is not in maintenance."""
    if head is None or head.maintenance is None or datetime.fromisoformat(head.maintenance) <= now:
        return None
    return head.maintenance


def with_maintenance(view: ClusterView, heads: Mapping[str, Head], now: datetime) -> ClusterView:
    """Replace the state of each head in maintenance with `maintenance`."""
    statuses = {
        uid: msgspec.structs.replace(status, state=HeadState.MAINTENANCE)
        if maintenance_end(heads.get(uid), now)
        else status
        for uid, status in view.statuses.items()
    }
    return view._replace(statuses=statuses)
