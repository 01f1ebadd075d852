"""The head registry, and this head's own record."""

from typing import override

import msgspec
import pytest

from agent.base.errors import Unavailable
from agent.ctl.client.head_lookup import select_head
from agent.peers.head_registry import HeadRegistry
from agent.records.record import Kind
from agent.records.record_store import Change, Delete, Put
from agent.tls.cluster_members import Head
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import ME, PEER, SOME_KEY
from tests.support.fakes.interleaved_store import InterleavedStore
from tests.support.fakes.memory_store import MemoryStore
from tests.support.keys.pki import authority
from tests.support.logs import log_lines

CA = authority("mine").pem
OWN = Head(ssh_public=SOME_KEY, description="me", ca_pem=CA, addresses=("10.0.0.1",), version="1")


@pytest.fixture
def store() -> MemoryStore:
    return MemoryStore()


@pytest.fixture
def registry(store: MemoryStore) -> HeadRegistry:
    """The cache of a single head."""
    return HeadRegistry(store, ME, StillClock())


async def test_before_the_first_load_there_are_no_members(registry: HeadRegistry) -> None:
    with pytest.raises(Unavailable):
        _ = registry.members


async def test_the_first_start_creates_the_cluster_and_this_heads_record(registry: HeadRegistry) -> None:
    await registry.publish_own_head(OWN)
    members = registry.members
    assert len(members.cluster) == 32
    assert members.self_uid == ME
    assert list(members.heads) == [ME]
    assert members.heads[ME].addresses == ("10.0.0.1",)
    assert members.heads[ME].joined == "2030-05-01T12:00:00.000Z"


async def test_the_cluster_keeps_its_id(registry: HeadRegistry, store: MemoryStore) -> None:
    await registry.load()
    other = HeadRegistry(store, PEER, StillClock())
    await other.load()
    assert registry.members.cluster == other.members.cluster


async def test_a_later_start_keeps_the_operators_fields(registry: HeadRegistry, store: MemoryStore) -> None:
    stored = {"ssh_public": "old", "description": "theirs", "joined": "then", "novel": [1]}
    await store.commit(Put(Kind.HEAD, ME, stored))
    await registry.publish_own_head(OWN)
    record = await store.get(Kind.HEAD, ME)
    assert record is not None
    assert record.body == {
        **stored,
        "ssh_public": SOME_KEY,
        "ca_pem": CA,
        "addresses": ["10.0.0.1"],
        "version": "1",
    }


@pytest.mark.parametrize(("before", "after"), [("old", "new"), ("rack 3", "rack 3")])
async def test_the_description_follows_the_host_name_unless_an_operator_has_set_it(
    registry: HeadRegistry, store: MemoryStore, before: str, after: str
) -> None:
    await store.commit(Put(Kind.HEAD, ME, {"ssh_public": SOME_KEY, "description": before, "host_name": "old"}))
    await registry.publish_own_head(msgspec.structs.replace(OWN, description="new", host_name="new"))
    own = registry.members.heads[ME]
    assert (own.description, own.host_name) == (after, "new")
    assert select_head({ME: msgspec.to_builtins(own)}, "NEW") == ME


async def test_an_unchanged_record_is_not_written(registry: HeadRegistry, store: MemoryStore) -> None:
    await registry.publish_own_head(OWN)
    before, members = store.revision, registry.members
    await registry.publish_own_head(OWN)
    assert store.revision == before
    assert registry.members is members


async def test_a_site_can_add_a_ca_but_not_remove_the_heads_own(registry: HeadRegistry, store: MemoryStore) -> None:
    site = authority("the site").pem
    await store.commit(Put(Kind.HEAD, ME, {"ssh_public": SOME_KEY, "ca_pem": CA + site}))
    await registry.publish_own_head(OWN)
    assert registry.members.heads[ME].ca_pem == CA + site
    await store.commit(Put(Kind.HEAD, ME, {"ssh_public": SOME_KEY, "ca_pem": site}))
    await registry.reconcile()
    assert registry.members.heads[ME].ca_pem == CA


async def test_a_changed_key_is_logged_as_a_warning(registry: HeadRegistry, store: MemoryStore) -> None:
    await store.commit(Put(Kind.HEAD, ME, {"ssh_public": "ssh-ed25519 AAAA", "ca_pem": CA}))
    with log_lines() as logs:
        await registry.publish_own_head(OWN)
    assert [line["fields"] for line in logs if line["event"] == "Head key changed"] == [["ssh_public"]]


async def test_a_removed_head_does_not_add_itself_again(store: MemoryStore) -> None:
    registry = HeadRegistry(store, ME, StillClock(), shared=True)
    await store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY}))
    assert registry.problem is None
    with log_lines() as logs:
        await registry.publish_own_head(OWN)
        await registry.reconcile()
    assert list(registry.members.heads) == [PEER]
    assert "cw-headctl token --join" in str(registry.problem)
    assert [line["event"] for line in logs if line["log_level"] == "error"] == ["Head no longer in its cluster"]
    await store.commit(Put(Kind.HEAD, ME, {"ssh_public": SOME_KEY}))
    await registry.load()
    assert registry.problem is None


async def test_evicted_heads_are_no_members(registry: HeadRegistry, store: MemoryStore) -> None:
    await store.commit(
        Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY, "evicted": True}),
        Put(Kind.TOKEN, "good", {"revoked": False}),
        Put(Kind.TOKEN, "bad", {"revoked": True}),
    )
    await registry.publish_own_head(OWN)
    assert (list(registry.members.heads), list(registry.members.evicted)) == ([ME], [PEER])
    assert registry.members.revoked == {"bad"}


async def test_a_head_offers_and_withdraws_its_peer_url(registry: HeadRegistry, store: MemoryStore) -> None:
    await registry.publish_own_head(OWN)
    for url in ("https://10.0.0.1:52392", None):
        await registry.set_peer_url(url)
        assert registry.members.heads[ME].peer_url == url
        revision = store.revision
        await registry.set_peer_url(url)
        await registry.publish_own_head(OWN)
        assert store.revision == revision
    assert registry.members.heads[ME].description == "me"


class ElsewhereToo(MemoryStore):
    """Another head writes this head's record just before this head does."""

    rivals = 1

    @override
    async def commit(self, *changes: Change) -> int:
        if self.rivals and any(isinstance(change, Put) and change.kind is Kind.HEAD for change in changes):
            self.rivals -= 1
            await super().commit(Put(Kind.HEAD, ME, {"ssh_public": SOME_KEY, "description": "theirs"}))
        return await super().commit(*changes)


async def test_two_heads_can_write_a_record_at_the_same_time() -> None:
    registry = HeadRegistry(ElsewhereToo(), ME, StillClock())
    await registry.publish_own_head(OWN)
    assert registry.members.heads[ME].description == "theirs"
    assert registry.members.heads[ME].addresses == OWN.addresses


async def test_a_change_by_another_head_wakes_the_loop(registry: HeadRegistry, store: MemoryStore) -> None:
    await registry.publish_own_head(OWN)
    registry.changed.clear()
    await store.commit(Put(Kind.IMAGE, PEER, {}))
    assert not registry.changed.is_set()
    before = registry.members.revision
    await store.commit(Put(Kind.HEAD, PEER, {"ssh_public": SOME_KEY}))
    assert registry.changed.is_set()
    await registry.reconcile()
    assert PEER in registry.members.heads
    assert registry.members.revision > before


async def test_a_single_head_restores_its_lost_record(registry: HeadRegistry, store: MemoryStore) -> None:
    await registry.publish_own_head(OWN)
    await store.commit(Delete(Kind.HEAD, ME))
    await registry.reconcile()
    assert ME in registry.members.heads


async def test_without_a_database_there_are_no_members(registry: HeadRegistry, store: MemoryStore) -> None:
    await registry.publish_own_head(OWN)
    store.problem = "gone"
    with pytest.raises(Unavailable):
        await registry.reconcile()
    with pytest.raises(Unavailable, match="gone"):
        _ = registry.members
    store.problem = None
    await registry.reconcile()
    assert ME in registry.members.heads


async def test_a_failed_write_of_the_own_record_is_repeated(registry: HeadRegistry, store: MemoryStore) -> None:
    store.problem = "not yet"
    with pytest.raises(Unavailable):
        await registry.publish_own_head(OWN)
    store.problem = None
    await registry.reconcile()
    assert registry.members.heads[ME].version == "1"


async def test_an_invalid_record_makes_no_member(registry: HeadRegistry, store: MemoryStore) -> None:
    await store.commit(Put(Kind.HEAD, PEER, {"ssh_public": 5}))
    await registry.publish_own_head(OWN)
    assert list(registry.members.heads) == [ME]


async def test_a_head_that_is_evicted_during_a_write_does_not_bring_its_record_back() -> None:
    store = InterleavedStore(backend="etcd")
    await store.commit(Put(Kind.HEAD, ME, {"ssh_public": SOME_KEY}))
    registry = HeadRegistry(store, ME, StillClock(), shared=True)
    await registry.load()
    store.before_commit = lambda: store.commit(Delete(Kind.HEAD, ME))
    await registry.publish_own_head(OWN)
    assert await store.get(Kind.HEAD, ME) is None
