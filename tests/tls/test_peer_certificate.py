"""The identification of a head by its certificate."""

from datetime import UTC, datetime, timedelta

import pytest

from agent.base.errors import Forbidden
from agent.tls.cluster_members import ClusterMembers
from agent.tls.peer_authentication import (
    AuthenticatedPeer,
    NotAuthenticated,
    TlsPeer,
    authenticate_head,
    authenticate_server,
)
from agent.tls.peer_certificate import PeerCertificate
from tests.support.fakes.cluster_members import ME, OTHER, PEER, UNKNOWN_UID, head, members
from tests.support.keys.pki import Holder, around_now, authority, certificate

NOW = datetime.now(UTC)
CA = authority("the cluster's CA")


def recognise(
    who: ClusterMembers,
    shown: Holder | None,
    *,
    now: datetime = NOW,
    modes: tuple[str, ...] = ("certificate", "address"),
) -> AuthenticatedPeer:
    """Authenticate a remote peer with this certificate."""
    read = PeerCertificate.from_der(shown.der) if shown else None
    return authenticate_head(who, modes, TlsPeer("192.0.2.9", "192.0.2.1", read), (), now)


def refusal(who: ClusterMembers, shown: Holder | None, *, now: datetime = NOW) -> Forbidden:
    """The refusal."""
    with pytest.raises(Forbidden) as caught:
        recognise(who, shown, now=now)
    return caught.value


def test_certificate_identifies_its_head() -> None:
    found = recognise(members({PEER: head(CA.pem)}), certificate(CA, PEER))
    assert (found.uid, found.mode) == (PEER, "certificate")


def test_pinned_key_may_have_upper_case_digits() -> None:
    shown = certificate(CA, PEER)
    for pin in (shown.key_sha256, shown.key_sha256.upper()):
        assert recognise(members({PEER: head(CA.pem, key_sha256=pin)}), shown).uid == PEER


def test_record_may_have_several_cas() -> None:
    second = authority("another CA")
    assert recognise(members({PEER: head(CA.pem + second.pem)}), certificate(second, PEER)).uid == PEER


def test_invalid_text_beside_a_ca_is_ignored() -> None:
    junk = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    assert recognise(members({PEER: head(junk + CA.pem + "more junk")}), certificate(CA, PEER)).uid == PEER


def test_intermediate_ca_in_the_record_is_accepted() -> None:
    between = authority("an intermediate", above=CA)
    assert recognise(members({PEER: head(between.pem)}), certificate(between, PEER)).uid == PEER


@pytest.mark.parametrize(
    ("why", "shown"),
    [
        ("the client sent none", None),
        ("names none", certificate(CA)),
        ("names none", certificate(CA, uris=["https://example.org/", "urn:clusterware:node:" + PEER])),
        ("names 2", certificate(CA, PEER, OTHER)),
        ("32 lower-case letters and digits", certificate(CA, PEER.upper())),
        ("32 lower-case letters and digits", certificate(CA, PEER + "0")),
        ("32 lower-case letters and digits", certificate(CA, "../" + PEER[3:])),
        ("names this head itself", certificate(CA, ME)),
        ("has no record here", certificate(CA, UNKNOWN_UID)),
        ("not issued directly", certificate(authority("the cluster's CA"), PEER)),
        ("not issued directly", certificate(authority("an intermediate", above=CA), PEER)),
        ("not the one that the record of head " + PEER + " pins", certificate(CA, PEER)),
        ("has no ca_pem", certificate(CA, OTHER)),
    ],
)
def test_refusal_names_the_reason(why: str, shown: Holder | None) -> None:
    pin = certificate(CA, PEER).key_sha256
    denied = refusal(members({PEER: head(CA.pem, key_sha256=pin), OTHER: head()}, me=head(CA.pem)), shown)
    assert denied.code == "not-a-known-head"
    assert why in denied.reason
    assert "certificate: " in denied.reason
    assert "address: " in denied.reason


def test_ca_of_another_head_is_refused() -> None:
    foreign = authority("the CA of the other head")
    who = members({PEER: head(CA.pem), OTHER: head(foreign.pem)})
    assert "not issued directly" in refusal(who, certificate(foreign, PEER)).reason
    assert recognise(who, certificate(foreign, OTHER)).uid == OTHER


def test_certificate_without_ca_flag_cannot_issue() -> None:
    leaf = certificate(CA, PEER)
    assert "not issued directly" in refusal(members({PEER: head(leaf.pem)}), certificate(leaf, PEER)).reason


@pytest.mark.parametrize("when", [timedelta(days=2), timedelta(days=-2)])
def test_dates_are_checked_at_each_use(when: timedelta) -> None:
    who, shown = members({PEER: head(CA.pem)}), certificate(CA, PEER)
    assert recognise(who, shown).is_valid(NOW)
    assert not recognise(who, shown).is_valid(NOW + when)
    assert "expired or is not valid yet" in refusal(who, shown, now=NOW + when).reason


def test_certificate_expires_with_its_ca() -> None:
    short = authority("a short one", valid=around_now(timedelta(days=-9), timedelta(hours=1)))
    who, shown = members({PEER: head(short.pem)}), certificate(short, PEER)
    assert recognise(who, shown).uid == PEER
    assert "has expired" in refusal(who, shown, now=datetime.now(UTC) + timedelta(hours=2)).reason


def test_renewed_ca_with_the_same_key_is_accepted() -> None:
    old = authority("renewed", valid=around_now(timedelta(days=-9), timedelta(days=-1)))
    shown = certificate(old, PEER)
    assert "has expired" in refusal(members({PEER: head(old.pem)}), shown).reason
    fresh = _same_key(old)
    assert recognise(members({PEER: head(old.pem + fresh.pem)}), shown).uid == PEER


def _same_key(old: Holder) -> Holder:
    from cryptography import x509
    from cryptography.hazmat.primitives import hashes

    begins, ends = around_now()
    builder = (
        x509.CertificateBuilder()
        .subject_name(old.certificate.subject)
        .issuer_name(old.certificate.subject)
        .public_key(old.key.public_key())
        .serial_number(7)
        .not_valid_before(begins)
        .not_valid_after(ends)
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    )
    return Holder(builder.sign(old.key, hashes.SHA256()), old.key)


def test_evicted_head_must_join_again() -> None:
    denied = refusal(members(evicted={PEER: head(CA.pem)}), certificate(CA, PEER))
    assert denied.code == "not-a-known-head"
    assert "must join again" in denied.reason


def test_only_configured_modes_are_tried() -> None:
    with pytest.raises(Forbidden) as caught:
        recognise(members({PEER: head(CA.pem)}), certificate(CA, PEER), modes=("address",))
    assert "certificate" not in caught.value.reason.replace("without ca_pem", "")


def test_invalid_certificate_has_its_own_reason() -> None:
    assert PeerCertificate.from_der(b"\x30\x03junk") is None
    with pytest.raises(Forbidden, match="cannot be read"):
        authenticate_head(
            members(),
            ("certificate",),
            TlsPeer("192.0.2.9", "192.0.2.1", None, has_unreadable_certificate=True),
            (),
            NOW,
        )


def test_a_server_must_have_the_certificate_of_the_head_that_was_called() -> None:
    ca = authority()
    shown = PeerCertificate(certificate(ca, OTHER).certificate)
    now = datetime.now(UTC)
    assert authenticate_server(shown, OTHER, head(ca.pem), now).uid == OTHER
    with pytest.raises(NotAuthenticated, match="belongs to"):
        authenticate_server(shown, PEER, head(ca.pem), now)
    with pytest.raises(NotAuthenticated, match="cannot be read"):
        authenticate_server(None, PEER, head(ca.pem), now)


def test_a_certificate_is_not_valid_before_its_ca() -> None:
    ca = authority(valid=around_now(begins=timedelta(hours=1)))
    with pytest.raises(NotAuthenticated, match="not valid yet"):
        authenticate_server(PeerCertificate(certificate(ca, PEER).certificate), PEER, head(ca.pem), datetime.now(UTC))
