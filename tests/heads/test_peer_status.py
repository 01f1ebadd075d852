"""The state of other heads, which locks depend on."""

from agent.heads.peer_status import PeerStatus
from agent.peers.head_status import HeadState, HeadStatus, QuorumState
from tests.heads.head_records import HeadRecords, body
from tests.support.fakes.cluster_members import ME, PEER


async def test_a_head_is_gone_if_it_is_down_or_no_member() -> None:
    records = await HeadRecords().start()
    await records.service.register(body(PEER))
    peers = PeerStatus(records.membership, records.service)
    for state in HeadState:
        records.see(QuorumState.MAJORITY, {ME: HeadStatus(HeadState.UP), PEER: HeadStatus(state)})
        assert peers.is_gone(PEER) is (state is HeadState.DOWN)
    assert peers.is_gone("z" * 32)
