"""The rules for removing heads that are down. Pure functions."""

from datetime import datetime

from agent.base.errors import Unavailable
from agent.base.text.advice import Message, ctl
from agent.peers.head_status import ClusterView, HeadState, HeadStatus

_EVICT_ALONE = ctl("heads", "evict", "--down", "--force", root=True)
TWO_HEADS_MESSAGE = Message(
    t"cannot remove the other head: the database has no quorum without it, and this head cannot tell a dead head "
    t"from a cut network. If the other head can return, wait for it: it may have newer records. If it is switched "
    t"off and stays off, continue with this head alone. Run: {_EVICT_ALONE}"
)
MAINTENANCE_MESSAGE = Message(
    t"cannot remove the other head: it is in maintenance, and the database has no quorum without it. If it will "
    t"not return, continue with this head alone. Run: {ctl('database', 'recover', root=True)}"
)


def check_quorum(staleness: float | None) -> None:
    """Raise Unavailable if the database has had no quorum for `staleness` seconds."""
    if staleness is not None:
        seconds = f"{staleness:.0f}"
        raise Unavailable(
            Message(
                t"cannot remove heads: the database has had no quorum for {seconds} s. Nothing was changed. "
                t"Removal works again when enough heads have returned. If they never will, continue with this head "
                t"alone. Run: {ctl('database', 'recover', root=True)}"
            ),
            code="no-quorum",
        )


def may_be_booting(status: HeadStatus, now: datetime, evict_after: float) -> bool:
    """Return whether a head has been down for less than `evict_after`, and nobody knows how it went.

    After a shutdown of all heads, the first to boot have forgotten that the others announced their stops.
    """
    if status.state is not HeadState.DOWN or status.last_seen or not status.since:
        return False
    return max(0.0, (now - datetime.fromisoformat(status.since)).total_seconds()) < evict_after


def reason_to_keep(uid: str, view: ClusterView, *, evict_after: float, suspect: float) -> str | None:
    """Return why DELETE /heads/down keeps a head, or None if it removes the head.

    A head that announced its stop has `evict_after` seconds to return. A head that was heard less than `suspect`
    seconds ago is returning.
    """
    status = view.statuses.get(uid, HeadStatus(HeadState.UNKNOWN))
    if status.state is not HeadState.DOWN:
        return f"its state is {status.state}, and only a head that is down is removed"
    stopped_for = view.stopped_for.get(uid)
    if stopped_for is not None:
        if stopped_for < evict_after:
            return (
                f"it was stopped {stopped_for:.0f} s ago, and has {evict_after:.0f} s to return ([heads] evict_after)"
            )
        return None
    ages = status.heard_by.values()
    if ages and min(ages) < suspect:
        return f"it was heard {min(ages):.1f} s ago, so it is coming back"
    return None
