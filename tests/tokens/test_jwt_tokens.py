"""The verification of tokens."""

import hashlib
import hmac
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from typing import Any, cast

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from hypothesis import given
from hypothesis import strategies as st

from agent.base.errors import Unauthorized
from agent.tls.cluster_members import ClusterMembers
from agent.tokens.jwt import JwtVerifier
from agent.web.request.token_claims import MAX_TOKEN_BYTES, Claims
from tests.support.fakes.cluster_members import CLUSTER, ME, OTHER, UNKNOWN_UID, head, members
from tests.support.keys.ssh import pair, segment, signed

NOW = datetime(2030, 5, 1, 12, tzinfo=UTC)
AT = int(NOW.timestamp())
ED, OTHER_ED = pair("ed25519"), pair("ed25519", 1)
ED_KEY = cast("Ed25519PrivateKey", ED.key)
WHO = members({OTHER: head(ssh_public=OTHER_ED.public)}, me=head(ssh_public=ED.public))


def payload(**changes: Any) -> dict[str, Any]:
    """A good payload with changes; None takes a claim out."""
    good = {"iss": ME, "sub": "alice", "perms": ["HeadsRead"], "aud": CLUSTER, "iat": AT, "exp": AT + 3600} | changes
    return {name: value for name, value in good.items() if value is not None}


def verify(token: str, who: ClusterMembers = WHO, now: datetime = NOW) -> Claims:
    """A fresh verifier's word."""
    return JwtVerifier().verify(token, who, now)


def refusal(token: str, who: ClusterMembers = WHO, now: datetime = NOW) -> str:
    """Why it is refused."""
    with pytest.raises(Unauthorized) as caught:
        verify(token, who, now)
    return caught.value.reason


@pytest.mark.parametrize(
    ("kind", "algorithm"),
    [("ed25519", "EdDSA"), ("rsa2048", "RS256"), ("p256", "ES256"), ("p384", "ES384"), ("p521", "ES512")],
)
def test_key_type_determines_the_algorithm(kind: str, algorithm: str) -> None:
    key = pair(kind)
    claims = verify(signed(payload(jti="17"), key.key, algorithm), members(me=head(ssh_public=key.public)))
    assert claims.issuer == ME
    assert claims.subject == "alice"
    assert claims.permissions == {"HeadsRead"}
    assert claims.expires == NOW + timedelta(hours=1)
    assert claims.token_id == "17"


def test_tokens_of_other_heads_are_valid() -> None:
    assert verify(signed(payload(iss=OTHER), OTHER_ED.key, "EdDSA")).issuer == OTHER


@pytest.mark.parametrize(
    ("why", "changes"),
    [
        ("(aud)", {"aud": "d" * 32}),
        ("(aud)", {"aud": None}),
        ("(aud)", {"aud": [CLUSTER, "d" * 32]}),
        ("(exp)", {"exp": None}),
        ("exp is not a time", {"exp": "tomorrow"}),
        ("exp is not a time", {"exp": True}),
        ("exp is not a time", {"exp": float("nan")}),
        ("exp is not a time", {"exp": float("inf")}),
        ("exp is not a time", {"exp": 10**30}),
        ("exp is not a time", {"exp": -1}),
        ("exp is not a time", {"exp": [AT]}),
        ("has expired", {"exp": AT - 60}),
        ("not valid yet", {"nbf": AT + 61}),
        ("(sub)", {"sub": None}),
        ("(sub)", {"sub": ""}),
        ("(sub)", {"sub": 7}),
        ("(sub)", {"sub": "two\nlines"}),
        ("(sub)", {"sub": "x" * 129}),
        ("(perms)", {"perms": None}),
        ("(perms)", {"perms": "HeadsRead"}),
        ("(perms)", {"perms": ["HeadsRead", 1]}),
        ("(iss)", {"iss": None}),
        ("(iss)", {"iss": 5}),
        ("(iss)", {"iss": "short"}),
        ("not a head of this cluster", {"iss": UNKNOWN_UID}),
        ("not that of the head that it names", {"iss": OTHER}),
    ],
)
def test_refusal_names_the_wrong_claim(why: str, changes: dict[str, Any]) -> None:
    body = payload(**changes)
    head_and_body = f"{segment({'alg': 'EdDSA', 'typ': 'JWT'})}.{segment(body)}"
    token = f"{head_and_body}.{segment(ED_KEY.sign(head_and_body.encode()))}"
    assert why in refusal(token)


@pytest.mark.parametrize("changes", [{"exp": AT - 59}, {"nbf": AT + 60}, {"exp": AT + 0.5}])
def test_clocks_may_differ_by_a_minute(changes: dict[str, Any]) -> None:
    assert verify(signed(payload(**changes), ED.key, "EdDSA")).subject == "alice"


@pytest.mark.parametrize(("lifespan", "ahead"), [(3600, 3600), (86400, 5 * 3600), (10, 60)])
def test_token_that_was_made_while_the_clock_was_ahead_works_after_the_correction(lifespan, ahead):
    made = AT + ahead
    assert verify(signed(payload(iat=made, exp=made + lifespan), ED.key, "EdDSA")).subject == "alice"


@pytest.mark.parametrize(("lifespan", "ahead"), [(3600, 3601), (3600, 365 * 86400), (10, 61)])
def test_token_that_was_issued_further_ahead_than_its_lifespan_and_the_leeway_is_refused(lifespan, ahead):
    made = AT + ahead
    assert "in the future" in refusal(signed(payload(iat=made, exp=made + lifespan), ED.key, "EdDSA"))


def _hs256(secret: bytes, headers: dict[str, Any] | None = None) -> str:
    """By hand: PyJWT refuses to make the confusion attack's token."""
    start = f"{segment({'alg': 'HS256', 'typ': 'JWT', **(headers or {})})}.{segment(payload())}"
    return f"{start}.{segment(hmac.digest(secret, start.encode(), hashlib.sha256))}"


def _forged(headers: dict[str, Any], signature: str = "") -> str:
    return f"{segment(headers)}.{segment(payload())}.{signature}"


def _good() -> str:
    return signed(payload(), ED.key, "EdDSA")


LONG_NUMBER = b'{"exp":' + b"9" * 5000 + b"}"

ATTACKS: dict[str, Callable[[], str]] = {
    "alg none": lambda: _forged({"alg": "none"}),
    "alg None in other case": lambda: _forged({"alg": "NoNe"}),
    "alg none with a signature": lambda: _forged({"alg": "none"}, _good().rsplit(".", 1)[1]),
    "no alg": lambda: _forged({"typ": "JWT"}),
    "alg as list": lambda: _forged({"alg": ["EdDSA"]}),
    "HS256 with the public key's line": lambda: _hs256(ED.public.encode()),
    "HS256 with the public key's bytes": lambda: _hs256(ED_KEY.public_key().public_bytes_raw()),
    "HS256 with nothing": lambda: _hs256(b""),
    "HS256 with a kid that names a file": lambda: _hs256(b"", {"kid": "/dev/null"}),
    "another head's key": lambda: signed(payload(), OTHER_ED.key, "EdDSA"),
    "another head's key and its kid": lambda: signed(payload(), OTHER_ED.key, "EdDSA", {"kid": OTHER}),
    "a key of its own in the header": lambda: signed(
        payload(), OTHER_ED.key, "EdDSA", {"jwk": {"kty": "OKP"}, "jku": "https://192.0.2.1/"}
    ),
    "another type of key": lambda: signed(payload(), pair("p256").key, "ES256"),
    "signature cut off": lambda: _good().rsplit(".", 1)[0] + ".",
    "signature of zeros": lambda: f"{_good().rsplit('.', 1)[0]}.{segment(bytes(64))}",
    "body exchanged": lambda: ".".join(
        [(parts := _good().split("."))[0], segment(payload(perms=["HeadsWrite"])), parts[2]]
    ),
    "a kid that is no text": lambda: _forged({"alg": "EdDSA", "kid": 5}, segment(bytes(64))),
    "critical extension": lambda: signed(payload(), ED.key, "EdDSA", {"crit": ["b64"], "b64": True}),
    "detached payload": lambda: f"{segment({'alg': 'EdDSA', 'b64': False, 'crit': ['b64']})}..{segment(bytes(64))}",
    "nested without end": lambda: f"{segment({'alg': 'EdDSA'})}.{segment(b'[' * 5000)}.AAAA",
    "header nested without end": lambda: f"{segment(b'[' * 5000)}.{segment(payload())}.AAAA",
    "digits without end": lambda: f"{segment({'alg': 'EdDSA'})}.{segment(LONG_NUMBER)}.AAAA",
    "a list": lambda: f"{segment({'alg': 'EdDSA'})}.{segment([1])}.AAAA",
    "five parts": lambda: "a.b.c.d.e",
    "empty parts": lambda: "..",
    "nothing": lambda: "",
    "no JWT": lambda: "hello",
    "not ASCII": lambda: "tökén.é.ü",
    "half a surrogate": lambda: "a\udcff.b.c",
    "huge": lambda: _good() + "A" * MAX_TOKEN_BYTES,
}


@pytest.mark.parametrize("attack", ATTACKS)
def test_attack_is_refused(attack: str) -> None:
    assert refusal(ATTACKS[attack]())


def test_kid_is_ignored() -> None:
    assert verify(signed(payload(), ED.key, "EdDSA", {"kid": "whatever"})).subject == "alice"


@given(st.text(max_size=200) | st.binary(max_size=200).map(lambda raw: raw.decode("latin-1")))
def test_random_text_is_refused(garbage: str) -> None:
    assert refusal(garbage)


@given(st.integers(0, 500), st.integers(1, 255))
def test_changed_token_is_refused(place: int, flip: int) -> None:
    token = bytearray(_good().encode())
    place %= len(token)
    token[place] = (token[place] ^ flip) & 0x7F
    changed = token.decode("latin-1")
    if changed == _good():
        return
    try:
        claims = verify(changed)
    except Unauthorized:
        return
    # base64 has spare bits in a segment's last letter: what is signed must still be the same, to the byte.
    assert changed.rsplit(".", 1)[0] == _good().rsplit(".", 1)[0]
    assert claims.subject == "alice"


def test_tokens_of_a_removed_head_are_refused() -> None:
    token = signed(payload(iss=OTHER), OTHER_ED.key, "EdDSA")
    verifier = JwtVerifier()
    assert verifier.verify(token, WHO, NOW).issuer == OTHER
    with pytest.raises(Unauthorized, match="not a head of this cluster"):
        verifier.verify(token, members(evicted={OTHER: WHO.heads[OTHER]}), NOW)
    assert verifier.verify(token, WHO, NOW).issuer == OTHER


def test_revocation_applies_to_a_token_in_use() -> None:
    token, verifier = signed(payload(jti="17"), ED.key, "EdDSA"), JwtVerifier()
    assert verifier.verify(token, WHO, NOW).token_id == "17"
    with pytest.raises(Unauthorized) as refused:
        verifier.verify(token, members(me=WHO.heads[ME], revoked={"17"}), NOW)
    assert refused.value.code == "revoked"
    assert verifier.verify(token, members(me=WHO.heads[ME], revoked={"18"}), NOW).token_id == "17"


def test_a_token_in_use_is_refused_after_a_change() -> None:
    token, verifier = _good(), JwtVerifier()
    for _ in range(2):
        assert verifier.verify(token, WHO, NOW).subject == "alice"
    later = NOW + timedelta(hours=1, seconds=60)
    with pytest.raises(Unauthorized, match="expired"):
        verifier.verify(token, WHO, later)
    with pytest.raises(Unauthorized, match="signature"):
        verifier.verify(token, members(me=head(ssh_public=OTHER_ED.public)), NOW)
    elsewhere = ClusterMembers("e" * 32, ME, WHO.heads, {}, 1)
    with pytest.raises(Unauthorized, match="another cluster"):
        verifier.verify(token, elsewhere, NOW)


@pytest.mark.parametrize(
    "ssh_public",
    [
        "",
        "ssh-ed25519",
        "ssh-ed25519 AAAA",
        "ssh-dss AAAAB3NzaC1kc3MAAACBAP root@old",
        "sk-ssh-ed25519@openssh.com AAAA",
        pair("rsa1024").public,
    ],
)
def test_unusable_key_in_the_record_is_reported(ssh_public: str) -> None:
    assert "ssh_public of the token's issuer" in refusal(_good(), members(me=head(ssh_public=ssh_public)))


def test_a_long_token_is_refused_although_its_signature_is_valid() -> None:
    assert "longer than" in refusal(signed(payload(padding="x" * MAX_TOKEN_BYTES), ED.key, "EdDSA"))


@pytest.mark.parametrize("extension", [{"b64": True}, {"b64": True, "crit": ["b64"]}])
def test_a_header_extension_is_refused_although_the_signature_is_valid(extension: dict[str, Any]) -> None:
    text = f"{segment({'alg': 'EdDSA', **extension})}.{segment(payload())}"
    assert refusal(f"{text}.{segment(ED_KEY.sign(text.encode()))}")
