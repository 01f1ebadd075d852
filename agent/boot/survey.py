"""Asks the heads which boot sets are active."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Mapping

import msgspec

from agent.base.errors import AgentError
from agent.boot.keeper import BootKeeper, read_plans
from agent.boot.plan import BootCause, BootProblem, Plan
from agent.boot.wire import SERVED_SETS, ServedSet, ServedSets, SetHeads
from agent.config import LiveConfig
from agent.images.validation.change_warnings import script_url
from agent.peers.head_status import ClusterView, HeadState
from agent.peers.messages import PeerClient
from agent.records.record_store import RecordStore
from agent.tls.cluster_members import ClusterMembers

TIMEOUT = 2.0
"""Seconds for one head to look into its directory. The request to another head may take one more."""
_MAX_ANSWER_BYTES = 2**24


def count_heads(plan: Plan, answers: Mapping[str, ServedSets], names: Mapping[str, str]) -> SetHeads:
    """Compare a plan with the answers of the heads, by uid. The URL is that of the first one that has a directory."""
    url = next((script_url(one.url, plan.name) for one in answers.values() if one.url), None)
    is_refused = plan.problem is not None or any(_is_unbootable(plan, answer) for answer in answers.values())
    result = SetHeads(plan.uid, plan.name, url, is_refused, [], {}, [])
    for uid, answer in answers.items():
        served = answer.sets.get(plan.uid)
        if answer.reason:
            result.behind[uid] = answer.reason
        elif answer.url is None:
            if url:
                result.without_directory[uid] = names.get(uid, uid)
        elif served is None or served.version != plan.version:
            result.behind[uid] = "it has other records"
        elif served.reason:
            result.behind[uid] = served.reason
            result.awaiting.extend([uid] if served.is_awaiting else [])
        else:
            result.in_force.append(uid)
            result.mislabelled.extend([uid] if served.is_mislabelled else [])
    return result


def _is_unbootable(plan: Plan, answer: ServedSets) -> bool:
    served = answer.sets.get(plan.uid)
    return served is not None and served.version == plan.version and served.is_unbootable


def _describe(plan: Plan, problem: BootProblem | None, mislabelled: Container[str]) -> ServedSet:
    if problem is None:
        return ServedSet(plan.version, is_mislabelled=plan.name in mislabelled)
    return ServedSet(
        plan.version,
        problem.reason,
        is_awaiting=problem.cause is BootCause.AWAITED,
        is_unbootable=problem.cause is BootCause.UNBOOTABLE,
    )


class SetSurvey:
    """`keeper` is None if this head has no boot directory."""

    def __init__(
        self,
        keeper: BootKeeper | None,
        store: RecordStore,
        members: Callable[[], ClusterMembers],
        head_states: Callable[[], ClusterView],
        peers: PeerClient,
        live: LiveConfig,
    ) -> None:
        self._keeper = keeper
        self._store = store
        self._members = members
        self._head_states = head_states
        self._peers = peers
        self._live = live

    async def look_here(self) -> ServedSets:
        """Return what this head serves now."""
        if self._keeper is None or self._keeper.is_witness():
            return ServedSets()
        url = self._live.config.boot.url
        try:
            outcome = await asyncio.wait_for(self._keeper.look(), TIMEOUT)
        except TimeoutError:
            return ServedSets(url, reason="the scan of its boot directory timed out")
        if not outcome.is_usable:
            return ServedSets(url, reason="it cannot update its boot directory")
        update = outcome.update
        sets = {state.plan.uid: _describe(state.plan, state.problem, update.wrong_labels) for state in update.states}
        return ServedSets(url, sets)

    async def survey(self) -> list[SetHeads]:
        """Ask all heads now. Raises Unavailable without the records."""
        members, plans = self._members(), await read_plans(self._store, self._live.config.boot.url)
        others = [  # A head without a version has no agent.
            uid
            for uid, head in sorted(members.heads.items())
            if uid != members.self_uid and head.version and not head.witness
        ]
        if not plans:
            return []
        found = await asyncio.gather(self.look_here(), *map(self._ask, others))
        answers = dict(zip((members.self_uid, *others), found, strict=True))
        if (own := members.heads.get(members.self_uid)) and own.witness:
            del answers[members.self_uid]
        names = members.names
        return [count_heads(plan, answers, names) for plan in plans]

    async def _ask(self, uid: str) -> ServedSets:
        if (status := self._head_states().statuses.get(uid)) and status.state is HeadState.DOWN:
            return ServedSets(reason="it is down")
        try:
            response = await self._peers.request(
                uid, SERVED_SETS.method, SERVED_SETS.path, timeout=TIMEOUT + 1, largest=_MAX_ANSWER_BYTES
            )
            if response.status == 404:  # Its agent knows no boot directory.
                return ServedSets()
            if response.status != 200:
                return ServedSets(reason=f"it answered with the error {response.code or response.status}")
            return SERVED_SETS.decode(response.data)
        except (AgentError, msgspec.ValidationError):
            return ServedSets(reason="it did not answer")
