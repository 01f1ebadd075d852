"""Which signatures of other heads this head keeps, and whose word it takes that it was removed."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from agent.base.errors import Unavailable
from agent.cluster.member.cross_signatures import CrossSignatures
from agent.peers.messages import PeerResponse
from tests.cluster.memory_member import HEADS
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, PEER, UNKNOWN_UID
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


@pytest.mark.parametrize(
    ("others", "is_listed"), [([OTHER], False), ([PEER, OTHER], True), ([PEER, OTHER, UNKNOWN_UID], False)]
)
async def test_it_takes_two_heads_to_outvote_one_that_lists_this_head(
    peers: Peers, others: list[str], *, is_listed: bool
) -> None:
    assert await peers.start_agent().is_listed(dict.fromkeys(others, HEADS[PEER])) == is_listed


@pytest.mark.parametrize(("status", "url"), [(None, HEADS[OTHER].url), (503, HEADS[OTHER].url), (200, None)])
async def test_a_head_that_gives_no_answer_does_not_deny_this_head(
    peers: Peers, status: int | None, url: str | None
) -> None:
    peers.status = status
    assert await peers.start_agent().is_listed({OTHER: replace(HEADS[OTHER], url=url)})


A_MINUTE_LATER = "Thu, 01 Jan 2026 12:01:00 GMT"


@pytest.mark.parametrize("others", [[OTHER], [PEER, OTHER, UNKNOWN_UID]])
@pytest.mark.parametrize(
    ("joined", "headers", "is_listed"),
    [
        ("2026-01-01T12:00:00.000Z", {"Date": A_MINUTE_LATER, "X-Stale": "3600"}, True),
        ("2026-01-01T12:00:00.500Z", {"Date": A_MINUTE_LATER, "X-Stale": "59"}, True),
        ("2026-01-01T12:00:00.000Z", {"Date": A_MINUTE_LATER, "X-Stale": "58"}, False),
        ("2036-01-01T12:00:00.000Z", {"Date": A_MINUTE_LATER}, False),
        ("2026-01-01T12:00:00.000Z", {"Date": A_MINUTE_LATER, "X-Stale": "9" * 400}, True),
        ("2026-01-01T12:00:00.000Z", {"Date": A_MINUTE_LATER, "X-Stale": "long"}, True),
        ("2026-01-01T12:00:00.000Z", {"X-Stale": "5"}, True),
        ("2026-01-01", {"Date": A_MINUTE_LATER, "X-Stale": "5"}, False),
        (None, {"Date": A_MINUTE_LATER, "X-Stale": "5"}, False),
    ],
)
async def test_a_list_from_before_the_join_does_not_deny_this_head(peers, others, joined, headers, is_listed):
    peers.headers = dict.fromkeys(others, headers)
    heads = {ME: replace(HEADS[ME], joined=joined), **dict.fromkeys(others, HEADS[PEER])}
    assert await peers.start_agent().is_listed(heads) == is_listed


async def test_a_head_that_lists_this_head_counts_whatever_its_clock_says(peers):
    peers.headers = {PEER: {"Date": A_MINUTE_LATER, "X-Stale": "3600"}}
    heads = {**HEADS, ME: replace(HEADS[ME], joined="2026-01-01T12:00:00.000Z")}
    assert await peers.start_agent().is_listed(heads)
