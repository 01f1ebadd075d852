"""The cluster view of a head without a failure detector."""

from datetime import datetime

from agent.base.text.formatting import rfc3339
from agent.peers.head_status import ClusterView, ClusterViewSource, HeadState, HeadStatus, quorum_state
from agent.tls.cluster_members import ClusterMembers


def view_without_detector(started: datetime) -> ClusterViewSource:
    """Return a view in which this head is up, and the state of the others is unknown."""

    def look(members: ClusterMembers, now: datetime) -> ClusterView:
        conditions = dict.fromkeys(members.heads, HeadStatus(HeadState.UNKNOWN))
        if members.self_uid in conditions:
            conditions[members.self_uid] = HeadStatus(HeadState.UP, rfc3339(now), rfc3339(started))
        return ClusterView(quorum_state(len(members.heads), can_write=True), "local", conditions)

    return look
