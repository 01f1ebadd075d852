"""Known heads by address: the weak mode, and how little it may give away."""

import ipaddress
from datetime import UTC, datetime

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.base.errors import Forbidden
from agent.tls.cluster_members import ClusterMembers, Head
from agent.tls.peer_authentication import (
    AuthenticatedPeer,
    TlsPeer,
    authenticate_head,
    is_clone,
    normalize_address,
)
from agent.tls.peer_certificate import PeerCertificate
from tests.support.fakes.cluster_members import ME, OTHER, PEER, head, members
from tests.support.keys.pki import authority, certificate

NOW = datetime(2030, 5, 1, tzinfo=UTC)
OWN = ("192.0.2.1", "2001:db8::1")


def from_address(who: ClusterMembers, address: str, *, here: str = "192.0.2.1") -> AuthenticatedPeer:
    """Authenticate a peer without a certificate at this address."""
    return authenticate_head(who, ("certificate", "address"), TlsPeer(address, here), OWN, NOW)


def refusal(who: ClusterMembers, address: str, *, here: str = "192.0.2.1") -> Forbidden:
    """The refusal."""
    with pytest.raises(Forbidden) as caught:
        from_address(who, address, here=here)
    return caught.value


@pytest.mark.parametrize(
    ("listed", "address"),
    [
        ("192.0.2.9", "192.0.2.9"),
        ("192.0.2.9", "::ffff:192.0.2.9"),
        ("::ffff:192.0.2.9", "192.0.2.9"),
        ("2001:db8::9", "2001:db8::9"),
        ("2001:0DB8:0::0009", "2001:db8::9"),
        ("fe80::9", "fe80::9%eth0"),
    ],
)
def test_a_head_is_authenticated_by_an_address_in_its_record(listed: str, address: str) -> None:
    for ca_pem in (None, "some PEM"):
        found = from_address(members({PEER: head(ca_pem, listed)}), address)
        assert (found.uid, found.mode) == (PEER, "address")
        assert found.is_valid(NOW)


@pytest.mark.parametrize(
    ("address", "why"),
    [
        ("127.0.0.1", "loopback"),
        ("127.8.8.8", "loopback"),
        ("::1", "loopback"),
        ("::ffff:127.0.0.1", "loopback"),
        ("192.0.2.1", "own address"),
        ("::ffff:192.0.2.1", "own address"),
        ("2001:db8::1", "own address"),
        ("192.0.2.77", "in no record"),
        ("not an address", "cannot be read"),
    ],
)
def test_addresses_that_prove_nothing_are_refused(address: str, why: str) -> None:
    listed = (address, "192.0.2.9") if why != "in no record" else ("192.0.2.9",)
    denied = refusal(members({PEER: head(None, *listed)}), address)
    assert denied.code == "not-a-known-head"
    assert "address: " in denied.reason
    assert why in denied.reason


def test_a_connection_from_this_head_to_itself_is_refused() -> None:
    assert (
        "own address"
        in refusal(members({PEER: head(None, "192.0.2.50")}), "192.0.2.50", here="::ffff:192.0.2.50").reason
    )


def test_this_heads_own_record_authenticates_nobody() -> None:
    assert "in no record" in refusal(members(me=head(None, "192.0.2.9")), "192.0.2.9").reason


def test_an_address_of_two_heads_is_refused() -> None:
    who = members({PEER: head(None, "192.0.2.9"), OTHER: head(None, "::ffff:192.0.2.9")})
    assert "does not identify the caller" in refusal(who, "192.0.2.9").reason


def test_the_order_of_the_modes_grants_nothing() -> None:
    who = members({PEER: head(None, "192.0.2.9")})
    for modes in (("address",), ("address", "certificate"), ("certificate", "address")):
        assert authenticate_head(who, modes, TlsPeer("192.0.2.9", "192.0.2.1"), OWN, NOW).uid == PEER
    with pytest.raises(Forbidden, match="certificate: the client sent none"):
        authenticate_head(who, ("certificate",), TlsPeer("192.0.2.9", "192.0.2.1"), OWN, NOW)


_few = st.sampled_from(
    ["192.0.2.1", "192.0.2.8", "192.0.2.9", "::ffff:192.0.2.9", "::1", "127.0.0.1", "2001:db8::9", "x"]
)
_records = st.builds(
    lambda addresses, with_ca: Head(ssh_public="x", ca_pem="PEM" if with_ca else None, addresses=tuple(addresses)),
    st.lists(_few, max_size=3),
    st.booleans(),
)


@given(st.dictionaries(st.sampled_from([ME, PEER, OTHER]), _records), _few, _few)
def test_an_authenticated_address_belongs_to_one_head(records: dict[str, Head], address: str, here: str) -> None:
    try:
        found = from_address(members(records), address, here=here)
    except Forbidden:
        return
    canonical = normalize_address(address)
    assert canonical is not None
    assert not ipaddress.ip_address(canonical).is_loopback
    assert canonical not in {*OWN, normalize_address(here)}
    listing = [uid for uid, r in records.items() if uid != ME and canonical in map(normalize_address, r.addresses)]
    assert listing == [found.uid]


@given(st.ip_addresses())
def test_addresses_have_a_canonical_form(address: ipaddress.IPv4Address | ipaddress.IPv6Address) -> None:
    form = normalize_address(str(address))
    assert form is not None
    assert normalize_address(form) == form
    if address.version == 4:
        assert normalize_address(f"::ffff:{address}") == form


@given(st.text(max_size=60))
def test_any_text_is_an_address_or_none(text: str) -> None:
    assert normalize_address(text) is None or normalize_address(text) == normalize_address(
        normalize_address(text) or ""
    )


@pytest.mark.parametrize(
    ("uids", "address", "found"),
    [([ME], "192.0.2.9", True), ([ME], OWN[1], False), ([PEER], "192.0.2.9", False), ([], "192.0.2.9", False)],
)
def test_a_clone_has_this_heads_uid_at_another_address(uids: list[str], address: str, *, found: bool) -> None:
    shown = PeerCertificate.from_der(certificate(authority(), *uids).der)
    assert is_clone(ME, TlsPeer(address, OWN[0], certificate=shown), OWN) == found
