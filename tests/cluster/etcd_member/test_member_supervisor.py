"""The etcd members of a real cluster."""

import asyncio
import shutil
import signal
import socket
import ssl
from asyncio import to_thread
from collections.abc import AsyncIterator
from pathlib import Path

import aiohttp
import pytest

from agent.cluster.etcd_member.certificates import PEER_CERTIFICATE_FILE, RELOAD_FILE
from agent.config.sections import EtcdConfig
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.tls.key_files import HEAD_CERTIFICATE_FILE
from tests.support.agents.cluster_heads import LONG, ClusterHead, cluster_heads, form_cluster
from tests.support.waiting import wait_for

pytestmark = pytest.mark.release

IMAGE = Put(Kind.IMAGE, "i" * 32, {"name": "rocky"}, "rocky")
ETCD = EtcdConfig()
PROXY = "/api/v1/database/etcd/v3/kv/range"


@pytest.fixture
async def heads(tmp_path: Path) -> AsyncIterator[list[ClusterHead]]:
    """Three heads, each with an etcd member."""
    async with cluster_heads(tmp_path, 3) as made:
        await form_cluster(*made)
        yield made


async def test_member_without_its_data_is_replaced(heads: list[ClusterHead]) -> None:
    first, _, third = heads
    permission = third.state / "etcd.begins"
    permission.touch()  # The agent was killed after the first start of the member.
    await wait_for(lambda: not permission.exists())
    lost = (third.state / "etcd.data").resolve()
    await third.etcd.end(signal.SIGKILL)
    await to_thread(shutil.rmtree, lost)

    await wait_for(lambda: (third.state / "etcd.data").resolve() != lost, seconds=120)
    await first.wait_for_voters(*heads)

    assert not lost.exists()  # etcd would have created it.
    await third.write(IMAGE)


async def test_member_that_hangs_for_good_is_replaced(heads: list[ClusterHead], monkeypatch) -> None:
    first, _, third = heads
    data = third.state / "etcd.data"
    lost = data.resolve()
    hung = third.etcd.process

    with third.etcd.frozen(), monkeypatch.context() as patch:
        patch.setattr("agent.cluster.etcd_member.supervisor.REPLACE_AFTER", 3.0)
        await wait_for(lambda: hung.returncode is not None, seconds=LONG)

    await wait_for(lambda: data.resolve() != lost, seconds=LONG)
    await first.wait_for_voters(*heads)
    await third.write(IMAGE)


async def test_a_restart_for_new_settings_waits_until_the_other_voters_suffice(heads: list[ClusterHead]) -> None:
    first, _, third = heads
    third.etcd.has_power = False
    await third.etcd.end(signal.SIGKILL)
    await first.write(IMAGE)
    settings, process = first.etcd.settings, first.etcd.process
    settings.write_text(settings.read_text().replace('"log-level": "error"', '"log-level": "warn"'))

    starts = first.starts
    first.restart()
    await first.restarted(starts)
    await first.write(Put(Kind.IMAGE, "j" * 32, {"name": "alma"}, "alma"))
    await first.agent.database.etcd.reconcile(
        first.agent.heads.service.observed_view, first.agent.cluster.interruptions
    )
    assert first.etcd.process is process

    third.etcd.has_power = True
    await wait_for(lambda: first.etcd.process not in (None, process), seconds=LONG)
    await first.wait_for_voters(*heads)
    assert '"log-level": "error"' in settings.read_text()


async def test_learner_that_etcd_lists_as_a_voter_is_replaced(tmp_path: Path) -> None:
    """An earlier release updated the URL of a learner."""
    async with cluster_heads(tmp_path, 4) as made:
        first, *others = made
        await first.form()
        for other in others:
            await other.join(first)
        async with asyncio.timeout(LONG):
            while sorted(m.is_voter for m in await first.etcd_members() if m.healthy) != [False, True, True, True]:  # noqa: ASYNC110
                await asyncio.sleep(0.1)
        learner = next(one for one in await first.etcd_members() if not one.is_voter)
        data = next(head.state for head in made if head.uid == learner.head_uid) / "etcd.data"
        before = data.resolve()

        client = first.agent.database.etcd._client
        await client.change_members(client.endpoints.best, "update", ID=str(learner.id), peerURLs=[learner.peer_url])

        await wait_for(lambda: data.exists() and data.resolve() != before, seconds=LONG)
        members = await first.etcd_members()
        assert learner.id not in [one.id for one in members]
        assert sum(one.is_voter for one in members) == 3


async def test_certificates_of_an_evicted_head_are_refused(heads: list[ClusterHead]) -> None:
    leader = next(one.head_uid for one in await heads[0].etcd_members() if one.is_leader)
    gone, *rest = sorted(heads, key=lambda head: head.uid != leader)
    assert {await to_thread(opens_port, one, gone) for one in rest} == {True}
    assert {await ask_for_records(one, gone) for one in rest} == {200}
    assert await ask_for_records(rest[0], None, (await rest[1].invitation()).token) == 403

    gone.stop()  # Its etcd still leads.
    await rest[0].agent.heads.service.remove(gone.uid)
    await rest[0].wait_for_voters(*rest)

    assert {await ask_for_records(one, gone) for one in rest} == {None}
    for one in rest:
        await wait_for(lambda: not opens_port(one, gone))  # noqa: B023  it ends before that changes
        await wait_for(lambda: not (one.state / RELOAD_FILE).exists())  # noqa: B023
        assert not await to_thread(opens_port, one, gone)
        assert not await to_thread(opens_port, one, gone, ETCD.client_port)
    await rest[1].write(IMAGE)


def opens_port(at: ClusterHead, shown: ClusterHead, port: int = ETCD.peer_port) -> bool:
    """Return whether a head's etcd accepts the certificate of another head's member."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.load_cert_chain(shown.state / PEER_CERTIFICATE_FILE, shown.state / HEAD_CERTIFICATE_FILE)
    address = (at.address, port)
    try:
        with socket.create_connection(address, timeout=5) as raw, context.wrap_socket(raw) as tls:
            tls.sendall(b"GET /version HTTP/1.1\r\nHost: etcd\r\n\r\n")
            return tls.recv(100).startswith(b"HTTP/1.1 200")
    except ssl.SSLError, ConnectionResetError, BrokenPipeError:  # In TLS 1.3 the refusal comes after the handshake.
        return False


async def ask_for_records(at: ClusterHead, shown: ClusterHead | None, token: str = "") -> int | None:
    """Read from etcd through a head's agent. Returns the HTTP status, or None if TLS refuses the certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    if shown is not None:
        context.load_cert_chain(shown.state / HEAD_CERTIFICATE_FILE)
    headers = {"Authorization": f"Bearer {token}"} if token else {}
    try:
        async with (
            aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=context)) as session,
            session.post(f"{at.url}{PROXY}", json={"key": "AA=="}, headers=headers) as answer,
        ):
            return answer.status
    except aiohttp.ClientOSError as err:
        if "alert unknown ca" in str(err):
            return None
        raise
