"""Finds out whether this head's etcd member has other records than the majority.

This happens if a majority is restored from snapshots while another member is off. The majority then writes other
changes with the same term and index, and Raft cannot see the difference.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Sequence

from agent.adapters.etcd.etcd_client import EtcdClient
from agent.adapters.etcd.key_layout import KeyLayout
from agent.adapters.etcd.messages import ListedMember, RangeResponse, range_request
from agent.errors import AgentError
from agent.heads.voters import quorum_size

LastCommits = tuple[tuple[bytes, int, bytes], ...]
"""The key, the revision and the random id of each head's last commit."""


async def find_diverged_url(client: EtcdClient, members: Sequence[ListedMember], uid: str) -> str | None:
    """Return the URL of this head's member if it is a voter, and a majority agrees on other commits than it has."""
    voters = [member for member in members if not member.learner]
    own = next((voter for voter in voters if voter.name == uid), None)
    if own is None:
        return None
    try:
        response = await _read_commits(client, own)
    except AgentError:
        return None
    revision = response.header.revision
    answers = await asyncio.gather(*(_commits_at(client, voter, revision) for voter in voters if voter is not own))
    differing = Counter(commits for commits in answers if commits not in (None, _last_commits(response)))
    return client.member_url(own) if max(differing.values(), default=0) >= quorum_size(len(voters)) else None


async def _commits_at(client: EtcdClient, voter: ListedMember, revision: int) -> LastCommits | None:
    """Return the last commits at a revision. Empty if the cluster has no such revision. None without an answer."""
    try:
        response = await _read_commits(client, voter)
        if response.header.revision < revision:
            return ()
        if response.header.revision > revision:
            response = await _read_commits(client, voter, revision)
    except AgentError:
        return None
    return _last_commits(response)


async def _read_commits(client: EtcdClient, member: ListedMember, revision: int = 0) -> RangeResponse:
    body = range_request(*KeyLayout().commits_range, revision=revision)
    return await client.call_member(client.member_url(member) or "", "kv/range", body, RangeResponse)


def _last_commits(response: RangeResponse) -> LastCommits:
    return tuple((kv.key, kv.mod_revision, kv.value) for kv in response.kvs)
