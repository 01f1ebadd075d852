"""What a recovery and the other changes of a membership learn from `DatabaseManager`. etcd is a fake."""

import contextlib
import dataclasses
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from agent.base.errors import Unavailable
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.heads.etcd_member import EtcdMemberStatus
from agent.records.etcd.store import EtcdStore
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.cluster.memory_member import voter
from tests.support.fakes.cluster_members import ME
from tests.support.fakes.interleaved_store import InterleavedStore

DATA = Path("etcd/1")


class Store(EtcdStore):
    """A store without a quorum. Its records, and those of a member, are only a revision."""

    has_quorum = False
    revision = 5

    def __init__(self) -> None:
        pass

    async def load_if_newer(self, revision: int) -> bool:
        is_newer = revision > self.revision
        self.revision = max(revision, self.revision)
        return is_newer


class Member:
    """A fake of `MemberSupervisor`, `EvictionCheck`, `EtcdUnit` and `MemberCopy`. A revision of None cannot be read."""

    def __init__(self) -> None:
        self.data_directory = DATA
        self.eviction = self
        self.is_shut_out = False
        self.log_revision: int | None = 7
        self.file_revision: int | None = 6
        self.store = Store()
        unused = {field.name: None for field in dataclasses.fields(DatabaseManager)}
        self.database = DatabaseManager(
            **unused | {"records": self.store, "etcd": self, "etcd_unit": self, "member_copy": self}
        )

    async def is_learner(self) -> bool:
        return False

    async def installed_version(self) -> str:
        return "3.5.32"

    @contextlib.asynccontextmanager
    async def open(self, *_: object, with_log: bool) -> AsyncIterator[int]:
        revision = self.log_revision if with_log else self.file_revision
        if revision is None:
            raise Unavailable("it is damaged")
        yield revision

    async def require_binary(self) -> None:
        raise Unavailable("there is no etcd")

    async def ask_other_heads(self) -> None:
        self.is_shut_out = True


@pytest.fixture
def member() -> Member:
    return Member()


@pytest.mark.parametrize(
    ("log", "file", "is_removed", "revision", "source", "unread"),
    [
        (7, 6, False, 7, "member", None),
        (5, 5, False, 5, "copy", None),
        (None, 6, False, 6, "member", str(DATA)),
        (None, 6, True, 6, "member", None),
        (None, None, False, 5, "copy", str(DATA)),
        (None, None, True, 5, "copy", str(DATA)),
    ],
)
async def test_data_that_cannot_be_read_are_reported(member, log, file, is_removed, revision, source, unread):
    member.log_revision = log
    member.file_revision = file
    member.is_shut_out = is_removed
    origin = await member.database.load_newest_records()
    assert (member.store.revision, origin.source, origin.unread_data) == (revision, source, unread)


async def test_a_store_with_a_quorum_takes_no_records_from_a_copy_of_the_member(member: Member) -> None:
    member.store.has_quorum = True
    await member.database.load_newest_records()
    assert member.store.revision == 5


async def test_records_that_have_changed_since_are_not_those_of_the_member(member: Member) -> None:
    await member.database.load_newest_records()
    member.store.revision = 8
    assert (await member.database.load_newest_records()).source == "copy"


async def test_a_change_of_the_membership_learns_of_an_eviction(member: Member) -> None:
    await member.database.ask_other_heads()
    assert member.is_shut_out


async def test_a_change_of_the_membership_learns_that_etcd_is_missing(member: Member) -> None:
    member.database.config = SimpleNamespace(etcd=SimpleNamespace(endpoints=()))
    with pytest.raises(Unavailable, match="no etcd"):
        await member.database.check_etcd_installed()


async def test_a_change_of_the_membership_pauses_the_writes(member: Member) -> None:
    store = member.database.records = InterleavedStore()
    await member.database.pause_writes("this head is leaving")
    with pytest.raises(Unavailable, match="this head is leaving"):
        await store.commit(Put(Kind.IMAGE, "i" * 32, {"name": "rocky"}, "rocky"))


async def test_a_change_of_the_membership_can_probe_the_members(member: Member) -> None:
    async def members(*, probe: bool = False) -> list[EtcdMemberStatus]:
        return [voter(ME, healthy=not probe)]

    member.database.etcd = SimpleNamespace(cluster=SimpleNamespace(members=members))
    assert await member.database.members(probe=True) == [voter(ME, healthy=False)]
