"""Reading, adding, changing and removing heads."""

from datetime import timedelta
from typing import Any

import pytest

from agent.base.errors import Conflict, InvalidValue, NotFound, PreconditionFailed
from agent.heads.wire import DownHead
from agent.peers.head_status import HeadState, HeadStatus, QuorumState
from agent.records.record import Kind
from agent.records.record_store import Put
from agent.tokens.store import TokenStore
from agent.web.request.token_claims import JOIN_PERMISSION, Claims
from tests.heads.head_records import HeadRecords, body
from tests.support.fakes.cluster_members import ME, OTHER, PEER, UNKNOWN_UID
from tests.support.keys.pki import authority
from tests.support.keys.ssh import pair
from tests.support.logs import log_lines


@pytest.fixture
async def records() -> HeadRecords:
    return await HeadRecords().start()


async def test_heads_are_shown_with_their_states(records: HeadRecords) -> None:
    await records.service.register(body(PEER, description="two"))
    records.clock.move(60)
    heads = await records.service.all()
    assert list(heads) == [ME, PEER]
    assert heads[ME]["state"] == "up"
    assert heads[ME]["last_seen"] == "2030-05-01T12:01:00.000Z"
    assert heads[ME]["since"] == "2030-05-01T12:00:00.000Z"
    assert heads[PEER] == {
        "uid": PEER,
        "ssh_public": pair("ed25519").public,
        "description": "two",
        "ca_pem": None,
        "addresses": [],
        "key_sha256": None,
        "url": None,
        "peer_url": None,
        "joined": "2030-05-01T12:00:00.000Z",
        "version": None,
        "maintenance": None,
        "state": "unknown",
        "last_seen": None,
        "since": None,
        "heard_by": {},
    }


async def test_adding_and_removing_a_head_takes_effect_at_once(records: HeadRecords) -> None:
    await records.service.register(body(PEER))
    assert PEER in records.membership.members.heads
    await records.service.remove(PEER)
    assert PEER not in records.membership.members.heads


async def add_tokens(records: HeadRecords, issuer: str, count: int) -> TokenStore:
    tokens = TokenStore(records.store, records.membership, records.clock)
    expires = records.clock.now() + timedelta(hours=1)
    for number in range(count):
        await tokens.add(Claims(issuer, "root", frozenset({JOIN_PERMISSION}), expires, token_id=f"t{number}"))
    return tokens


async def test_a_removal_revokes_more_tokens_than_one_commit_can(records: HeadRecords) -> None:
    await records.service.register(body(PEER))
    await add_tokens(records, PEER, 250)
    await records.service.remove(PEER)
    assert len(records.membership.members.revoked) == 250


async def test_an_evicted_head_revokes_no_tokens(records: HeadRecords) -> None:
    """Two heads evict each other, and this one loses. Its etcd member still accepts writes for a moment."""
    await records.service.register(body(PEER))
    tokens = await add_tokens(records, PEER, 1)
    revision = await records.store.commit(Put(Kind.HEAD, ME, body(ME, evicted=True)))
    with pytest.raises(Conflict, match="this head was removed"):
        await records.service.remove(PEER)
    assert records.store.revision == revision
    with pytest.raises(Conflict, match="this head was removed"):
        await tokens.revoke("t0")
    assert records.store.revision == revision


async def test_a_changed_record_takes_effect_at_once(records: HeadRecords) -> None:
    await records.service.register(body(PEER))
    await records.service.patch(PEER, {"addresses": ["10.0.0.2"]})
    assert records.membership.members.heads[PEER].addresses == ("10.0.0.2",)
    await records.service.replace(PEER, {"ssh_public": pair("ed25519", 1).public})
    assert records.membership.members.heads[PEER].addresses == ()


async def test_self_names_this_head(records: HeadRecords) -> None:
    assert (await records.service.get("self")).uid == ME
    assert (await records.service.patch("self", {"description": "d"})).uid == ME


@pytest.mark.parametrize("name", ["self", ME])
async def test_this_head_cannot_be_removed(records: HeadRecords, name: str) -> None:
    with pytest.raises(Conflict, match="leave") as refused:
        await records.service.remove(name)
    assert refused.value.code == "self"
    assert ME in records.membership.members.heads


async def test_an_existing_head_is_a_conflict(records: HeadRecords) -> None:
    for uid in (ME, ME):
        with pytest.raises(Conflict) as refused:
            await records.service.register(body(uid))
        assert refused.value.code == "exists"


async def test_a_stale_precondition_removes_nothing(records: HeadRecords) -> None:
    old = await records.service.register(body(PEER))
    await records.service.patch(PEER, {"description": "new"})
    with pytest.raises(PreconditionFailed):
        await records.service.remove(PEER, old.revision)
    assert PEER in records.membership.members.heads


@pytest.mark.parametrize(
    ("fields", "field"),
    [
        ({"uid": None}, "uid"),
        ({"uid": "SHORT"}, "uid"),
        ({"ssh_public": None}, "ssh_public"),
        ({"ssh_public": "ssh-dss AAAA"}, "ssh_public"),
        ({"ca_pem": "no pem"}, "ca_pem"),
        ({"addresses": ["head2.cluster.local"]}, "addresses"),
        ({"addresses": ["10.0.0.0/8"]}, "addresses"),
        ({"addresses": "10.0.0.1"}, "addresses"),
        ({"addresses": ["10.0.0.1"] * 65}, "addresses"),
        ({"addresses": [167772161]}, "addresses[0]"),
        ({"addresses": ["127.0.0.2"]}, "addresses"),
        ({"addresses": ["::ffff:127.0.0.1"]}, "addresses"),
        ({"addresses": ["0.0.0.0"]}, "addresses"),
        ({"addresses": ["::"]}, "addresses"),
        ({"addresses": ["ff02::1"]}, "addresses"),
        ({"key_sha256": "ab"}, "key_sha256"),
        ({"key_sha256": "g" * 64}, "key_sha256"),
        ({"key_sha256": "a" * 32 + "\n" + "a" * 32}, "key_sha256"),
        ({"url": "10.0.0.1:52390"}, "url"),
        ({"url": "ftp://h/"}, "url"),
        ({"url": "https://"}, "url"),
        ({"url": "https://h:99999"}, "url"),
        ({"url": "https://h\nx"}, "url"),
        ({"url": "https://[::1"}, "url"),
        ({"url": "https://user:secret@h/"}, "url"),
        ({"peer_url": "javascript:alert(1)"}, "peer_url"),
        ({"joined": "now"}, "joined"),
        ({"version": "2"}, "version"),
        ({"state": "down"}, "state"),
        ({"admin": True}, "admin"),
        ({"description": 5}, "description"),
    ],
)
async def test_a_bad_field_is_refused_by_name(records: HeadRecords, fields: dict[str, Any], field: str) -> None:
    with pytest.raises(InvalidValue) as refused:
        await records.service.register({**body(PEER), **fields})
    assert [fault.field for fault in refused.value.field_errors] == [field]
    assert list(records.membership.members.heads) == [ME]


@pytest.mark.parametrize("digest", ["AB" * 32, "ab" * 32 + "\n"])
async def test_fields_are_stored_in_canonical_form(records: HeadRecords, digest: str) -> None:
    given = ["::ffff:10.0.0.2", "10.0.0.2", "FE80:0:0::1", "fe80::1%eth0"]
    record = await records.service.register(body(PEER, addresses=given, key_sha256=digest))
    assert record.body["addresses"] == ["10.0.0.2", "fe80::1"]
    assert record.body["key_sha256"] == "ab" * 32


async def test_a_head_without_credentials_causes_a_warning(records: HeadRecords) -> None:
    neither = await records.service.register(body(PEER))
    address = await records.service.register(body(OTHER, addresses=["10.0.0.3"]))
    certified = await records.service.register(body(UNKNOWN_UID, ca_pem=authority("ca").pem))
    assert "neither ca_pem nor addresses" in records.service.warnings(neither)[0]
    assert ["address alone" in warning for warning in records.service.warnings(address)] == [True]
    assert records.service.warnings(certified) == []


async def test_an_address_of_two_heads_causes_a_warning(records: HeadRecords) -> None:
    await records.service.register(body(PEER, addresses=["10.0.0.2", "10.0.0.3"]))
    same = await records.service.register(body(OTHER, addresses=["::ffff:10.0.0.3"]))
    _, warning = records.service.warnings(same)
    assert "10.0.0.3" in warning
    assert PEER in warning
    certified = await records.service.patch(OTHER, {"ca_pem": authority("ca").pem})
    assert records.service.warnings(certified) == []
    assert len(records.service.warnings(await records.service.get(PEER))) == 2


@pytest.mark.parametrize(
    ("change", "keys"),
    [
        ({"ssh_public": pair("ed25519", 1).public}, ["ssh_public"]),
        ({"ca_pem": authority("other").pem, "key_sha256": "a" * 64}, ["ca_pem", "key_sha256"]),
        ({"ca_pem": None}, ["ca_pem"]),
        ({"description": "new"}, None),
    ],
)
async def test_a_changed_key_has_its_own_audit_message(
    records: HeadRecords, change: dict[str, Any], keys: list[str] | None
) -> None:
    await records.service.register(body(PEER, ca_pem=authority("ca").pem))
    with log_lines() as logs:
        await records.service.patch(PEER, change)
    apart = [line for line in logs if line["event"] == "Head key changed"]
    assert [line["fields"] for line in apart] == ([keys] if keys else [])
    assert all(line["log_level"] == "warning" and line["head_uid"] == PEER for line in apart)


async def test_unknown_heads_are_not_removed(records: HeadRecords) -> None:
    await records.service.register(body(PEER))
    assert records.service.list_down() == []
    removed, kept = await records.service.remove_down()
    assert removed == []
    assert [entry.uid for entry in kept] == [PEER]
    assert "unknown" in kept[0].reason
    assert PEER in records.membership.members.heads


async def test_heads_that_are_down_are_removed_and_others_kept(records: HeadRecords) -> None:
    for uid in (PEER, OTHER, UNKNOWN_UID):
        await records.service.register(body(uid, description=uid[0]))
    down = HeadStatus(HeadState.DOWN, "then", "later")
    records.see(
        QuorumState.MAJORITY,
        {
            ME: HeadStatus(HeadState.UP),
            PEER: down,
            OTHER: HeadStatus(HeadState.SUSPECT),
            UNKNOWN_UID: HeadStatus(HeadState.UNKNOWN),
        },
    )
    row = DownHead(PEER, "1", HeadState.DOWN, "then", "later")
    assert records.service.list_down() == [row]
    tried = await records.service.remove_down(dry_run=True)
    assert list(records.membership.members.heads) == [ME, PEER, OTHER, UNKNOWN_UID]
    done = await records.service.remove_down()
    assert tried == done
    assert done.removed == [row]
    assert [entry.uid for entry in done.kept] == [OTHER, UNKNOWN_UID]
    assert list(records.membership.members.heads) == [ME, OTHER, UNKNOWN_UID]


async def test_this_head_is_never_listed_as_down(records: HeadRecords) -> None:
    records.see(QuorumState.ALONE, {ME: HeadStatus(HeadState.DOWN)})
    assert records.service.list_down() == []
    assert await records.service.remove_down() == ([], [])


async def test_an_unknown_uid_is_not_found(records: HeadRecords) -> None:
    for attempt in (records.service.get(PEER), records.service.patch(PEER, {}), records.service.remove("..")):
        with pytest.raises(NotFound):
            await attempt


async def test_the_tokens_of_a_head_are_revoked_in_the_commit_that_removes_it(records: HeadRecords) -> None:
    def lose_quorum(_kinds: object) -> None:
        records.store.staleness = 7.0

    await records.service.register(body(PEER))
    tokens = await add_tokens(records, PEER, 1)
    records.store.on_change(lose_quorum)
    await records.service.remove(PEER)
    assert (await tokens.all())["t0"].revoked
