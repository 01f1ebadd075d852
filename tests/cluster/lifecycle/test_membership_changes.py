"""Joining and leaving: what has changed afterwards, whatever the answer was, and if there was none."""

import asyncio
import re
import signal
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import msgspec
import pytest

from agent.base.clock import SystemClock
from agent.base.errors import Conflict, Forbidden, Unavailable
from agent.cluster.join.client import JoinClient, make_join_request
from agent.cluster.join.protocol import HeadEndpoint
from agent.cluster.state.directories import JoinAttempt, Membership, MembershipDirectories
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.records.etcd.messages import EtcdResponse
from agent.records.record import Kind
from agent.records.record_store import ETCD, SQLITE, Put
from tests.support.agents.cluster_heads import ClusterHead, cluster_heads, form_cluster
from tests.support.keys.pki import authority
from tests.support.logs import log_lines
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

IMAGE = Put(Kind.IMAGE, "i" * 32, {"name": "rocky"}, "rocky")


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[ClusterHead]]:
    async with cluster_heads(tmp_path, 3) as made:
        yield made


async def names(head: ClusterHead) -> list[str]:
    """The names of the images that a head knows."""
    return [str(record.body["name"]) for record in await head.records.list_records(Kind.IMAGE)]


async def test_a_refused_join_changes_nothing(heads: list[ClusterHead]) -> None:
    first, second, _ = heads
    before = (second.state / "current").readlink()
    invitation = await first.invitation()
    with pytest.raises(Conflict) as alone:
        await second.agent.cluster.membership.join(invitation)
    assert alone.value.code == "not-a-cluster"
    await first.form()
    with pytest.raises(Forbidden):
        await second.agent.cluster.membership.join(replace(invitation, token=f"{invitation.token}x"))
    with pytest.raises(Conflict) as other:
        await second.agent.cluster.membership.join(replace(invitation, ca_sha256="0" * 64))
    assert other.value.code == "wrong-ca"
    assert ((second.state / "current").readlink(), (second.state / "next").is_symlink()) == (before, False)
    await second.records.commit(IMAGE)
    assert list(first.agent.registry.members.heads) == [first.uid]


async def test_a_head_refuses_changes_until_the_join_is_aborted(heads: list[ClusterHead]) -> None:
    """As after a crash: the request was sent, and the cluster does not answer any more."""
    _, second, third = heads
    memberships, own = MembershipDirectories(second.state), second.agent.registry.own_head
    assert own is not None
    request = msgspec.to_builtins(make_join_request(own, second.uid, SystemClock().now(), witness=False))
    invitation = await second.invitation()
    silent = {"a" * 32: HeadEndpoint("https://127.0.0.1:1", own.ca_pem or "")}
    memberships.begin_change(
        memberships.create(Membership(ETCD, join=JoinAttempt("a token", request, silent, "c" * 32)))
    )
    starts = second.starts
    second.restart()
    await second.restarted(starts)

    with pytest.raises(Unavailable) as refused:
        await second.records.commit(IMAGE)
    assert refused.value.code == "changing"
    await wait_for(lambda: second.agent.cluster.membership.steps)
    with pytest.raises(Conflict, match=r"join that cluster, at https://127\.0\.0\.1:1") as busy:
        await third.agent.cluster.membership.join(invitation)
    assert busy.value.code == "busy"
    assert await second.agent.cluster.membership.abort_join()

    await second.records.commit(IMAGE)
    assert memberships.pending() is None


async def test_a_repeated_join_request_gets_the_same_answer(heads: list[ClusterHead]) -> None:
    first, second, third = heads
    await first.records.commit(IMAGE)
    await first.form()
    invitation, own = await first.invitation(), second.agent.registry.own_head
    assert own is not None
    client, clock = JoinClient(PinnedCaClient(SystemClock()), SystemClock()), SystemClock()
    _, host = await client.fetch_cluster_info(invitation)
    with log_lines() as lines:
        request = msgspec.to_builtins(make_join_request(own, second.uid, clock.now(), witness=False))
        answers = [await client.join(host, invitation.token, request) for _ in range(2)]
        with pytest.raises(Forbidden) as used:
            await third.agent.cluster.membership.join(invitation)
        joined = await second.agent.cluster.membership.join(invitation)

    assert answers[0].heads.keys() == answers[1].heads.keys() == {first.uid, second.uid}
    assert (used.value.code, joined.already) == ("token-used", False)
    keys = [line for head in heads for line in (head.state / "ca.key").read_text().splitlines()[1:3]]
    secrets = [invitation.token.rpartition(".")[2], *keys]
    assert "Joined a cluster" in str(lines)
    assert [secret for secret in secrets if secret in str(lines)] == []


async def test_a_head_leaves_with_a_copy_of_the_records(heads: list[ClusterHead]) -> None:
    first, second, _ = heads
    await first.records.commit(IMAGE)
    await first.form()
    with log_lines() as lines:
        await second.join(first)
        assert (await names(second), second.agent.database.membership.engine) == (["rocky"], ETCD)

        starts = second.starts
        left = await second.agent.cluster.membership.leave()
        await second.restarted(starts)
        await first.agent.registry.load()
    told = [(line["event"], line.get("head_uid"), line.get("by")) for line in lines]
    assert ("Head has joined", second.uid, first.uid) in told
    assert ("Head has left", second.uid, None) in told

    assert left.remaining == (first.uid,)
    assert (left.steps[-1].step, left.steps[-1].result) == ("leave the list of heads", "done")
    assert (await names(second), second.agent.database.membership.engine) == (["rocky"], SQLITE)
    assert list(first.agent.registry.members.heads) == [first.uid]


async def test_a_head_brings_the_ca_of_its_site_and_leaves_no_valid_tokens(heads: list[ClusterHead]) -> None:
    """The tokens would be valid again after another join."""
    first, second, _ = heads
    site_ca = authority("company").pem
    await second.agent.heads.service.patch("self", {"ca_pem": second.agent.certificate.identity().ca_pem + site_ca})
    await form_cluster(first, second)
    assert site_ca in (first.agent.registry.members.heads[second.uid].ca_pem or "")

    await second.invitation()
    leaving = asyncio.create_task(second.agent.cluster.membership.leave())
    await wait_for(lambda: second.agent.cluster.membership.steps)
    refusal = await second.answer("POST", "/head/token", {"permissions": ["HeadsRead"]}, 503)
    assert "is leaving" in refusal["reason"]
    await leaving
    await wait_for(lambda: len(first.agent.registry.members.revoked) == 1)


@pytest.mark.root
async def test_an_eviction_and_a_leave_name_the_tokens_that_end(heads: list[ClusterHead]) -> None:
    first, second, third = heads
    await form_cluster(*heads)
    subjects = {"grafana": third, "prometheus": second, "stays": first, "withdrawn": third}
    for subject, issuer in subjects.items():
        made = await issuer.answer("POST", "/head/token", {"permissions": ["HeadsRead"], "subject": subject}, 201)
    await third.data("DELETE", f"/token/{made['data']['token']}")
    await wait_for(lambda: first.agent.registry.members.revoked)

    for words, ending in ((("heads", "evict", third.uid), "grafana"), (("--head", second.uid, "leave"), "prometheus")):
        plan = (await first.ctl(*words)).stderr
        with log_lines() as lines:
            result = (await first.ctl(*words, "--yes")).stdout
        journal = [line["subject"] for line in lines if line["event"] == "Token revoked"]
        for text in (plan, result):
            assert re.findall(r"[0-9a-f]{16} of (\w+)", text) == [ending], text
        assert journal == [ending]


async def test_a_head_leaves_before_it_knows_of_its_eviction(heads: list[ClusterHead]) -> None:
    """The other heads refuse it already. That looked like a lost quorum, and the advice was a recovery."""
    first, second, third = heads
    await form_cluster(*heads)
    starts = third.starts

    await first.agent.heads.service.remove(third.uid)
    await wait_for(lambda: third.uid not in second.agent.registry.members.heads)

    await third.agent.cluster.membership.leave()

    await third.restarted(starts)
    assert third.agent.registry.state == "alone"


async def test_a_head_cannot_leave_while_etcd_is_at_its_quota(heads: list[ClusterHead]) -> None:
    """The leave would wait, and happen whenever the database is cleaned."""
    first, second, _ = heads
    await form_cluster(first, second)
    database = second.agent.database
    assert database.etcd_client is not None
    alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": str((await first.etcd_members())[0].id)}
    await database.etcd_client.call("maintenance/alarm", alarm, EtcdResponse)
    with pytest.raises(Unavailable):
        await database.records.commit(IMAGE)
    await wait_for(lambda: database.records.problem)
    with pytest.raises(Unavailable, match="cannot leave"):
        await second.agent.cluster.membership.leave()
    assert MembershipDirectories(second.state).pending() is None


async def test_a_leave_that_loses_the_quorum_ends_with_a_recovery(heads: list[ClusterHead]) -> None:
    first, second, _ = heads
    await form_cluster(first, second)
    await second.write(IMAGE)
    memberships, starts = MembershipDirectories(second.state), second.starts
    memberships.begin_change(memberships.create(Membership(leaving=True)))
    first.stop()
    first.etcd.has_power = False  # Its agent runs for a moment longer.
    await first.etcd.end(signal.SIGKILL)
    second.restart()
    await second.restarted(starts)
    await wait_for(lambda: second.agent.cluster.membership.steps)

    await second.agent.cluster.membership.recover()

    await second.restarted(starts + 1)
    assert (await names(second), second.agent.database.membership.engine) == (["rocky"], SQLITE)
    assert memberships.pending() is None


@pytest.mark.parametrize("survivors", [1, 2])
async def test_healthy_head_is_not_told_to_follow_a_reinstalled_first_head(heads, survivors):
    first, second, _ = heads
    await form_cluster(*heads[: survivors + 1])
    await second.write(IMAGE)

    starts = first.starts
    async with first.agent_stopped():  # An agent that runs could still write to the new disk.
        await first.etcd.end(signal.SIGKILL)
        first.state.rename(first.state.with_name("old disk"))
        first.state.mkdir(mode=0o700)
    await first.restarted(starts)
    await first.form()
    await wait_for(lambda: (second.records.has_quorum) == (survivors == 2))

    for force in (False, True):
        await wait_for(lambda: first.agent.database.records.has_quorum)
        with pytest.raises(Conflict, match="has lost its state") as refusal:
            await second.agent.cluster.membership.join(replace(await first.invitation(), force=force))
        assert refusal.value.code == "joined-elsewhere"
        assert f"cw-headctl heads evict {first.uid}" in refusal.value.reason
        assert "leave" not in refusal.value.reason
    assert await names(second) == ["rocky"]
