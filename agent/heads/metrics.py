"""Metrics of the heads."""

from collections import Counter
from collections.abc import AsyncIterator, Callable

from prometheus_client.metrics_core import Metric

from agent.heads.service import HeadService
from agent.peers.head_status import HeadState, QuorumState
from agent.tls.cluster_members import ClusterMembers
from agent.web.metrics.exposition import call_or_none, gauge

MAX_DESCRIPTION_LENGTH = 64


async def head_metrics(service: HeadService, read_members: Callable[[], ClusterMembers]) -> AsyncIterator[Metric]:
    """Yield the states of the heads as this head sees them."""
    view, members = call_or_none(service.cluster_view), call_or_none(read_members)
    statuses = view.statuses if view is not None else {}
    heads = members.heads if members is not None else {}
    own_uid = service.self_uid
    counts = Counter(status.state for status in statuses.values())
    yield gauge(
        "heads",
        "Number of heads in each state, including this head.",
        {state: counts[state] for state in HeadState} if view is not None else None,
        "state",
    )
    yield gauge(
        "state",
        "1 for the current state of each head, 0 for the other states.",
        {(uid, state): status.state is state for uid, status in statuses.items() for state in HeadState},
        "head",
        "state",
    )
    yield gauge(
        "standing",
        "1 for the current quorum state of this head: alone, majority or minority.",
        {state: view.quorum_state is state for state in QuorumState} if view is not None else None,
        "standing",
    )
    yield gauge(
        "record_info",
        "Always 1. The labels have the description and the agent version of each head.",
        {
            (uid, (head.description or "")[:MAX_DESCRIPTION_LENGTH], head.version or ""): 1
            for uid, head in heads.items()
        },
        "head",
        "description",
        "version",
    )
    yield gauge(
        "heartbeat_age_seconds",
        "Time since this head received the last heartbeat of another head.",
        {uid: s.heard_by[own_uid] for uid, s in statuses.items() if uid != own_uid and own_uid in s.heard_by},
        "head",
    )
