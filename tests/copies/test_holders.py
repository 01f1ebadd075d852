"""Which head has which file, and what a head remembers of the others."""

import asyncio
from pathlib import Path
from typing import Literal, override

import msgspec
import pytest
from aiohttp import web

from agent.base.jobs.loops import Loops
from agent.copies.holders.file_view import FileView, Holding, Inventory
from agent.copies.holders.inventory import MAX_FILES, MAX_NAME_BYTES, InventoryAnswer, build_inventory
from agent.copies.holders.surveyor import MAX_AGE
from agent.copies.local.copy_state import Copy
from agent.copies.local.named_files import NamedFile
from agent.copies.wire import CopyState, FileHolders, HeadAnswer
from agent.heads.sole_files import MAX_SOLE_FILES, SoleFiles
from agent.peers.head_status import HeadState
from agent.web.request.context import Caller
from tests.support.fakes.file_holders import ONE, THREE, TWO, ThreeStores
from tests.support.fakes.peers import answers
from tests.support.machine.disks import DISKS
from tests.support.waiting import wait_for
from tests.support.web.http import AllowAll, client, served
from tests.support.web.routes import agent_routes


@pytest.fixture
def heads() -> ThreeStores:
    return ThreeStores()


async def test_each_head_has_lacks_or_has_damaged_a_file(heads: ThreeStores) -> None:
    heads.add("a", ONE)
    heads.stores[THREE].put("a", b"")
    for surveyor in heads.surveyor.values():
        assert list(await surveyor.survey()) == [FileHolders("a", present=(ONE,), missing=(TWO,), damaged=(THREE,))]


@pytest.mark.parametrize(
    ("trouble", "reason"),
    [
        (lambda heads: heads.states.update({TWO: HeadState.DOWN}), "it is down"),
        (lambda heads: heads.states.update({TWO: HeadState.SUSPECT}), "it is suspect"),
        (lambda heads: heads.peers.away.update({TWO: "refused"}), "it did not answer"),
        (lambda heads: setattr(heads.files[TWO].references, "away", "no"), "it answered with the error unavailable"),
        (lambda heads: heads.peers.heads.update({TWO: answers([1])}), "its answer is not valid"),
        (
            lambda heads: heads.peers.heads.update({TWO: answers({"digest": "other", "inventory": None})}),
            "its answer is not valid",
        ),
    ],
)
async def test_a_head_that_cannot_be_asked_neither_has_nor_lacks(heads: ThreeStores, trouble, reason: str) -> None:
    heads.add("had", TWO)
    heads.add("lacked", ONE, THREE)
    before = await heads.surveyor[ONE].survey()
    heads.clock.move(60)
    trouble(heads)
    view = await heads.surveyor[ONE].survey()
    assert list(view) == [
        FileHolders("had", missing=(ONE, THREE), unknown=(TWO,), last_had=(TWO,)),
        FileHolders("lacked", present=(ONE, THREE), unknown=(TWO,)),
    ]
    assert view.heads[TWO] == HeadAnswer("head2", answered=False, reason=reason, as_of=before.heads[TWO].as_of)


async def test_a_head_that_does_not_know_an_object_yet_does_not_lack_its_file(heads: ThreeStores) -> None:
    heads.add("new", ONE, THREE)
    heads.files[TWO].references.filenames = set()
    assert (await heads.surveyor[ONE].survey()).of("new") == FileHolders("new", (ONE, THREE), unknown=(TWO,))


async def test_a_head_that_cannot_read_its_objects_still_knows_the_others(heads: ThreeStores) -> None:
    heads.add("a", TWO)
    heads.files[ONE].references.away = "the database is away"
    assert list(await heads.surveyor[ONE].survey()) == [FileHolders("a", (TWO,), missing=(THREE,), unknown=(ONE,))]


async def test_a_witness_lacks_nothing_and_sees_the_others(heads: ThreeStores) -> None:
    heads.add("a", ONE)
    heads.change(THREE, witness=True)
    for uid in (ONE, THREE):
        assert list(await heads.surveyor[uid].survey()) == [FileHolders("a", (ONE,), missing=(TWO,))]
    assert THREE not in {asked.uid for asked in heads.peers.asked}
    assert await heads.surveyor[ONE].sole_files([THREE]) == {THREE: SoleFiles()}


async def test_an_inventory_is_sent_again_only_after_a_change(heads: ThreeStores) -> None:
    heads.add("a")
    first = await heads.own[TWO].answer("")
    assert (await heads.own[TWO].answer(first.digest)).inventory is None
    for _ in range(2):
        assert TWO in (await heads.surveyor[ONE].survey()).of("a").missing
    heads.add("a", TWO)
    assert (await heads.surveyor[ONE].survey()).of("a").present == (TWO,)


@pytest.mark.release
@pytest.mark.parametrize(("count", "length"), [(MAX_FILES + 1, 6), (3000, 4000)])
def test_an_inventory_is_bounded_and_keeps_the_missing_files(count: int, length: int) -> None:
    names = [str(number).zfill(length) for number in range(count)]
    copies = {name: Copy(NamedFile(filename=name), CopyState.INTACT) for name in names}
    copies[names[-1]] = Copy(NamedFile(filename=names[-1]), CopyState.MISSING)
    files = build_inventory(copies, (), {}).files
    assert len(files) < count
    assert sum(map(len, files)) <= MAX_NAME_BYTES
    assert files[names[-1]] is Holding.MISSING


async def test_the_files_of_a_down_head_are_known_after_a_restart(heads: ThreeStores) -> None:
    heads.add("sole", THREE)
    heads.add("shared", TWO, THREE)
    heads.add("lost")
    saving = asyncio.create_task(heads.surveyor[ONE].run_saving(Loops(DISKS)))
    then = (await heads.surveyor[ONE].survey()).heads[THREE].as_of
    await wait_for(lambda: heads.disks[ONE].content)
    saving.cancel()
    heads.clock.move(3600)
    heads.states[THREE] = HeadState.DOWN
    heads.add("newer")
    assert await heads.start(ONE).sole_files([THREE]) == {
        THREE: SoleFiles(["sole"], 1, ["newer"], 1, answered=False, as_of=then)
    }


async def test_a_damaged_memory_is_no_knowledge(heads: ThreeStores) -> None:
    heads.add("a", THREE)
    heads.disks[ONE].content = {THREE: 7}
    heads.states[THREE] = HeadState.DOWN
    assert await heads.surveyor[ONE].sole_files([THREE]) == {THREE: SoleFiles([], 0, ["a"], 1, answered=False)}


async def test_only_a_whole_copy_on_a_head_that_stays_and_answers_counts(heads: ThreeStores) -> None:
    heads.add("both", TWO, THREE)
    heads.add("damaged elsewhere", TWO)
    heads.stores[ONE].put("damaged elsewhere", b"")
    surveyor = heads.surveyor[ONE]
    assert (await surveyor.sole_files([TWO]))[TWO].files == ["damaged elsewhere"]
    assert (await surveyor.sole_files([TWO, THREE]))[THREE].files == ["both"]
    heads.states[THREE] = HeadState.DOWN
    sole = (await surveyor.sole_files([TWO]))[TWO]
    assert (sole.files, sole.unasked) == (["both", "damaged elsewhere"], [THREE])


def test_the_list_of_sole_files_is_bounded() -> None:
    names = [str(number) for number in range(MAX_SOLE_FILES + 5)]
    heads = dict.fromkeys((ONE, TWO), HeadAnswer("", answered=True))
    sole = FileView(ONE, names, heads, {ONE: Inventory(dict.fromkeys(names, Holding.PRESENT))}).sole_files(ONE)
    assert (len(sole.files), sole.total) == (MAX_SOLE_FILES, len(names))


async def test_the_route_lists_the_holders_and_the_heads(heads: ThreeStores, tmp_path: Path) -> None:
    heads.add("a", ONE)
    heads.states[THREE] = HeadState.DOWN
    routes = agent_routes(surveyor=heads.surveyor[ONE])
    async with served(tmp_path / "s", routes), client(tmp_path / "s") as http, http.get("/images/holders") as response:
        answer = await response.json()
    lists = {"present": [ONE], "fetching": [], "missing": [TWO], "damaged": [], "unknown": [THREE], "last_had": []}
    assert answer["data"] == [{"filename": "a", **lists, "unread": []}]
    assert answer["meta"]["self"] == ONE
    assert answer["meta"]["heads"][THREE] == {"name": "head3", "answered": False, "reason": "it is down", "as_of": None}


async def test_a_head_of_0_3_can_read_an_inventory_with_doubts(heads: ThreeStores) -> None:
    heads.add("a", ONE, TWO)
    heads.copies[TWO].unread.add("a")
    assert (await heads.own[TWO].answer("")).inventory.files == {"a": "present"}
    assert (await heads.surveyor[ONE].survey()).of("a") == FileHolders(
        "a", (ONE,), missing=(THREE,), unknown=(TWO,), unread=(TWO,)
    )


async def test_an_old_survey_counts_no_longer(heads: ThreeStores) -> None:
    heads.add("a", TWO)
    await heads.surveyor[ONE].survey()
    assert heads.surveyor[ONE].last.is_elsewhere("a")
    heads.clock.move(MAX_AGE + 1)
    assert not heads.surveyor[ONE].last.is_elsewhere("a")


async def test_inventories_are_exchanged_with_0_3(heads: ThreeStores) -> None:
    class OldInventory(msgspec.Struct):
        files: dict[str, Literal["present", "fetching", "missing", "damaged"]]
        failures: dict[str, str]

    for name in ("unread", "unreadable", "differing"):
        heads.add(name, ONE)
        getattr(heads.copies[ONE], name).add(name)
    sent = msgspec.json.encode((await heads.own[ONE].answer("")).inventory)
    old = msgspec.json.decode(sent, type=OldInventory)
    assert old.files == {"unread": "present", "unreadable": "present", "differing": "damaged"}

    heads.peers.heads[TWO] = answers({"digest": "1", "inventory": msgspec.to_builtins(old)})
    assert (await heads.surveyor[THREE].survey()).of("unread").present == (TWO,)


class FromTheNetwork(AllowAll):
    """Authorizes every request as a client that is neither local nor a head."""

    @override
    def identify_peer(self, request: web.BaseRequest) -> Caller:
        return Caller(local=False, address="192.0.2.1")


@pytest.mark.parametrize(("authorizer", "state"), [(AllowAll(), "missing"), (FromTheNetwork(), "unknown")])
async def test_only_an_operator_learns_that_a_file_outside_a_store_is_gone(
    heads: ThreeStores, tmp_path: Path, authorizer: AllowAll, state: str
) -> None:
    heads.add("a", ONE)
    inventory = Inventory({"a": Holding.MISSING}, outside=frozenset("a"))
    heads.peers.heads[TWO] = answers(msgspec.to_builtins(InventoryAnswer("digest", inventory)))
    routes = agent_routes(surveyor=heads.surveyor[ONE])
    async with served(tmp_path / "s", routes, authorizer=authorizer), client(tmp_path / "s") as http:
        (file,) = (await (await http.get("/images/holders")).json())["data"]
    assert TWO in file[state]
