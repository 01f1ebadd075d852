"""Checks and cleans etcd itself: alarms, differences between members, old revisions, free space in files."""

import asyncio
import contextlib
import hashlib

from agent.base.errors import AgentError, Conflict, NotFound
from agent.base.text.advice import Message, Text, ctl
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.errors import Compacted
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import Alarm, AlarmsResponse, EtcdResponse, ListedMember
from agent.records.etcd.progress import ProgressTracker
from agent.records.etcd.quorum_check import ALARM_INTERVAL

MIN_RECLAIMABLE_BYTES = 2**20
"""A member does not answer during a defragmentation, so a smaller gain is not worth it."""
CLEAN_TIMEOUT = 120.0
"""Seconds that a defragmentation or a compaction may take."""
LEARNER_REMOVAL_TIMEOUT = 2 * ALARM_INTERVAL
"""Seconds in which the agent beside the leader reads the alarm, and removes the learner."""
_POLL_INTERVAL = 0.5
COMPACT, DEFRAGMENT_PREFIX, DISARM = "compact", "defragment:", "disarm"
NOSPACE = "NOSPACE"


class EtcdMaintenance:
    """Every method raises Unavailable if etcd does not answer."""

    def __init__(self, client: EtcdClient, layout: KeyLayout, *, is_site_etcd: bool = False) -> None:
        self._is_site_etcd = is_site_etcd
        self._client = client
        self._progress = ProgressTracker(client)
        self._layout = layout

    async def check(self) -> list[Text]:
        """Return the problems of the members. Compares the records that each member has."""
        members = await self._client.members()
        names = {member.id: member.name or "that has not started" for member in members}
        problems = [describe_alarm(alarm, names) for alarm in await self._client.alarms()]
        found = await self._progress.probe(members)
        statuses = {uid: one.status for uid, one in found.items()}
        problems += [f"member {names[uid]} lags behind the committed writes" for uid, one in found.items() if one.lags]
        problems += [f"member {names[member.id]} does not answer" for member in members if member.id not in statuses]
        problems += [f"member {names[uid]} knows no leader" for uid, status in statuses.items() if not status.leader]
        revision = min((status.header.revision for status in statuses.values()), default=0)
        digests = {
            member.name: await self._hash_records(self._client.member_url(member) or "", revision)
            for member in members
            if member.id in statuses
        }
        if len(set(digests.values()) - {None}) > 1:
            problems.append(f"members {', '.join(sorted(digests))} do not hold the same records")
        return problems

    async def size(self) -> int:
        """Return the bytes of one member's database file."""
        return (await self._client.status(self._client.endpoints.best)).size

    async def reclaimable(self) -> dict[str, int]:
        """Return the useful actions in their order, with the bytes that each frees.

        A full etcd needs a compaction first, and at the end its alarm must be disarmed. The leader is defragmented
        last. etcd defragments no learner.
        """
        members = await self._list_voters()
        is_full = await self._is_full()
        statuses = await self._client.statuses(members)
        actions = {COMPACT: 0} if is_full else {}
        for member in sorted(
            members, key=lambda member: member.id in statuses and statuses[member.id].leader == member.id
        ):
            status = statuses.get(member.id)
            if member.name and status is not None and (is_full or status.size - status.in_use >= MIN_RECLAIMABLE_BYTES):
                actions[DEFRAGMENT_PREFIX + member.name] = status.size - status.in_use
        return {**actions, DISARM: 0} if is_full else actions

    async def reclaim(self, action: str) -> int:
        """Run one action, and return the freed bytes. Raises NotFound, Conflict."""
        if action == COMPACT:
            newest = (await self._client.range(self._layout.generation_info_key)).header.revision
            body = {"revision": str(newest), "physical": True}
            with contextlib.suppress(Compacted):
                await self._client.call("kv/compaction", body, EtcdResponse, attempt=CLEAN_TIMEOUT)
        elif action == DISARM:
            for learner in await self._list_oversized_learners():
                await self._wait_for_removal(learner)
            for alarm in await self._client.alarms():
                if alarm.alarm == NOSPACE:
                    body = {"action": "DEACTIVATE", "memberID": str(alarm.member), "alarm": alarm.alarm}
                    await self._client.call("maintenance/alarm", body, AlarmsResponse)
        elif action.startswith(DEFRAGMENT_PREFIX):
            return await self._defragment(action.removeprefix(DEFRAGMENT_PREFIX))
        else:
            raise NotFound(f"the database has no action {action!r}")
        return 0

    async def _defragment(self, name: str) -> int:
        members = await self._list_voters()
        member = next((member for member in members if member.name == name), None)
        url = self._client.member_url(member) if member is not None else None
        if member is None or url is None:
            raise NotFound(f"there is no etcd member {name}")
        found = await self._progress.probe(members)
        if not await self._is_full():  # A full etcd accepts no writes anyway.
            if len(found) < len(members):
                raise Conflict("an etcd member does not answer: the loss of another one may cost the quorum")
            if any(one.lags for one in found.values()):
                raise Conflict("an etcd member lags behind: the loss of another one may cost the quorum")
            if any(one.is_unheard for uid, one in found.items() if uid != member.id):
                raise Conflict(
                    "an etcd member does not reach the leader in time: the loss of another one may cost the quorum"
                )
        await self._client.call_member(url, "maintenance/defragment", {}, EtcdResponse, seconds=CLEAN_TIMEOUT)
        before = found[member.id].status.size if member.id in found else 0
        return max(0, before - (await self._client.status(url)).size)

    async def _list_voters(self) -> list[ListedMember]:
        return [member for member in await self._client.members() if not member.learner]

    async def _list_oversized_learners(self) -> list[ListedMember]:
        """Return the learners that may raise the alarm again: their files are larger than the defragmented ones."""
        members = await self._client.members()
        statuses = await self._client.statuses(members)
        limit = max((one.size for one in statuses.values() if not one.learner), default=0) + MIN_RECLAIMABLE_BYTES

        def is_oversized(learner: ListedMember) -> bool:
            if status := statuses.get(learner.id):
                return status.size >= limit
            return not self._is_site_etcd  # No agent removes a dead learner of the site, so it would stop every clean.

        return [member for member in members if member.learner and is_oversized(member)]

    async def _wait_for_removal(self, learner: ListedMember) -> None:
        """Wait for the change that `next_member_change` makes in a full database. Raises Conflict."""
        problem = f"etcd cannot defragment its learner {learner.name}, whose file would fill the database again"
        if self._is_site_etcd:
            raise Conflict(f"{problem}. Run `etcdctl member remove {learner.id:x}`, clean again, and add a new learner")
        deadline = self._client.clock.monotonic() + LEARNER_REMOVAL_TIMEOUT
        while any(member.id == learner.id for member in await self._client.members()):
            if self._client.clock.monotonic() > deadline:
                raise Conflict(f"{problem}. The agents have not replaced it yet. Clean again in a minute")
            await asyncio.sleep(_POLL_INTERVAL)

    async def _is_full(self) -> bool:
        return any(alarm.alarm == NOSPACE for alarm in await self._client.alarms())

    async def _hash_records(self, url: str, revision: int) -> str | None:
        """Return a hash of the agent's keys on one member. None if the member does not answer."""
        digest = hashlib.sha256()
        pages = self._client.read_pages(*self._layout.full_range, url, revision=revision, serializable=True)
        try:
            async for kv in pages:
                digest.update(b"%b\0%d\0%b\0" % (kv.key, kv.mod_revision, kv.value))
        except AgentError:
            return None
        return digest.hexdigest()


def describe_alarm(alarm: Alarm, names: dict[int, str]) -> Text:
    """Return an alarm for people, with what to do."""
    name = names.get(alarm.member, f"{alarm.member:x}")
    if alarm.alarm == NOSPACE:
        return Message(
            t"etcd has reached its quota at member {name} and refuses writes. Run: {ctl('database', 'clean')}"
        )
    return f"etcd has raised the alarm {alarm.alarm} for member {name}: replace that member (leave and join again)"
