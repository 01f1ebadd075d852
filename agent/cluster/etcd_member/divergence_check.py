"""Finds out whether this head's etcd member has other records than the majority.

This happens if a majority is restored from snapshots while another member is off. The majority then writes other
changes with the same term and index, and Raft cannot see the difference.
"""

from collections import Counter
from collections.abc import Sequence

from agent.base.errors import AgentError
from agent.heads.voters import quorum_size
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import ListedMember, RangeResponse, range_request

LastCommits = tuple[tuple[bytes, int, bytes], ...]
"""The key, the revision and the random id of each head's last commit."""


class DivergenceCheck:
    """Compares the member of head `uid` with the other voters."""

    def __init__(self, client: EtcdClient, uid: str) -> None:
        self._client = client
        self._uid = uid
        self._confirmed_revision = 0
        """A majority had the same commits at this revision. 0 after this head's member has failed to answer."""

    async def find_diverged_url(self, members: Sequence[ListedMember]) -> str | None:
        """Return the URL of this head's member if it is a voter, and a majority agrees on other commits than it has.

        The other voters are asked only after a change or an outage, because each request needs a TLS handshake.
        """
        voters = [member for member in members if not member.learner]
        own = next((voter for voter in voters if voter.name == self._uid), None)
        if own is None:
            return None
        try:
            response = await _read_commits(self._client, own)
        except AgentError:
            self._confirmed_revision = 0
            return None
        revision, commits = response.header.revision, _last_commits(response)
        if revision == self._confirmed_revision:
            return None
        votes = Counter([commits])
        for voter in voters:
            if voter is not own and (answer := await _commits_at(self._client, voter, revision)) is not None:
                votes[answer] += 1
        ((winner, count),) = votes.most_common(1)
        if count < quorum_size(len(voters)):
            return None
        if winner != commits:
            return self._client.member_url(own)
        self._confirmed_revision = revision
        return None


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
