"""Which signatures of other heads this head keeps."""

from pathlib import Path

import pytest
from msgspec.structs import replace

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.cross_signatures import CrossSignatures
from agent.peers.messages import PeerResponse
from tests.cluster.memory_member import HEADS
from tests.support.fakes.cluster_members import CLUSTER, ME, PEER
from tests.support.machine.disks import DISKS

TWO_HEADS = {uid: HEADS[uid] for uid in (ME, PEER)}


class Peers:
    """A fake of `PinnedCaClient` and of `PeerTlsFiles`."""

    def __init__(self, state: Path) -> None:
        self.signatures = {PEER: "valid"}
        self.valid = "valid"
        self.status: int | None = 200
        """None: no head answers."""
        self.headers = {}
        self._file = state / "signatures.json"

    def start_agent(self) -> CrossSignatures:
        return CrossSignatures(DISKS, ME, self._file, self, self)

    async def request(self, *_: object, head: str, **__: object) -> PeerResponse:
        if self.status is None:
            raise Unavailable("no answer")
        data = {"cluster": CLUSTER, "signature": self.signatures.get(head)}
        return PeerResponse(self.status, {"data": data}, self.headers.get(head, {}))

    def is_valid_signature(self, pem: str, *_: object) -> bool:
        assert isinstance(pem, str)
        return pem == self.valid

    def write(self, *_: object) -> bool:
        return False


@pytest.fixture
def peers(tmp_path: Path) -> Peers:
    return Peers(tmp_path)


@pytest.mark.parametrize("signature", ["of another CA", None])
async def test_an_invalid_signature_is_not_kept(peers: Peers, signature: str | None) -> None:
    peers.signatures[PEER] = signature
    signatures = peers.start_agent()
    await signatures.exchange(TWO_HEADS, [PEER])
    assert signatures.signers == set()


async def test_a_signature_ends_with_the_ca_that_made_it(peers: Peers) -> None:
    signatures = peers.start_agent()
    await signatures.exchange(TWO_HEADS, [PEER])
    assert signatures.signers == {PEER}
    await signatures.exchange({**TWO_HEADS, PEER: replace(HEADS[PEER], ca_pem="a new CA")}, [])
    assert signatures.signers == set()


@pytest.mark.parametrize(("valid", "signers"), [("valid", {PEER}), ("of this head's new CA", set())])
async def test_a_stored_signature_is_checked_again_after_a_restart(peers: Peers, valid: str, signers: set[str]) -> None:
    await peers.start_agent().exchange(TWO_HEADS, [PEER])
    peers.valid = valid
    signatures = peers.start_agent()
    await signatures.exchange(TWO_HEADS, [])
    assert signatures.signers == signers


@pytest.mark.parametrize(("status", "url"), [(None, HEADS[PEER].url), (503, HEADS[PEER].url), (200, None)])
async def test_a_head_that_gives_no_answer_has_no_data(peers: Peers, status: int | None, url: str | None) -> None:
    peers.status = status
    answers = await peers.start_agent().ask_all([PEER], {PEER: replace(HEADS[PEER], url=url)})
    assert answers[PEER].data == {}
