"""`status` on any head names the head that lacks files, the heads that have them, and a command that works."""

import asyncio
from types import SimpleNamespace

import pytest

from agent.base.jobs.loops import Loops
from agent.base.text.advice import Message, ctl
from agent.compat.finding_ids import compute_former_id
from agent.copies.holders.findings import HolderFacts, check_holders, holder_checks
from agent.copies.local.catalog import FileCatalog
from agent.doctor.doctor import Doctor
from agent.doctor.finding import Finding, Level
from agent.doctor.ignored import IgnoredFindings
from agent.peers.head_status import HeadState
from agent.records.record import Kind
from agent.records.record_store import Put
from tests.support.fakes.file_holders import ONE, THREE, TWO, ThreeStores
from tests.support.fakes.memory_state import MemoryState
from tests.support.fakes.memory_store import MemoryStore
from tests.support.machine.disks import DISKS

CHECKSUM = "sha256:" + "0" * 64


@pytest.fixture
def heads() -> ThreeStores:
    heads = ThreeStores()
    heads.add("kernel", ONE, TWO, THREE)
    return heads


async def doctor(heads: ThreeStores, uid: str, chksum: str | None = CHECKSUM) -> Doctor:
    records, setup = MemoryStore(), heads.files[uid]
    for name in heads.named:
        await records.commit(Put(Kind.IMAGE, name, {"content": {"filename": name, "chksum": chksum}}, name))
    catalog = FileCatalog(records, setup.live.config.files.root)
    spares = SimpleNamespace(list_copies=lambda _: asyncio.sleep(0, result=[]))
    checks = holder_checks(
        heads.surveyor[uid], setup.service.missing, catalog, spares, lambda: heads.records[uid].witness, heads.clock
    )
    about = {"uid": uid, "description": "", "version": ""}
    return Doctor(
        DISKS, Loops(DISKS), checks, lambda: about, heads.clock, IgnoredFindings(MemoryState()), check_timeout=60
    )


async def status(heads: ThreeStores, uid: str, chksum: str | None = CHECKSUM) -> list[Finding]:
    report = await (await doctor(heads, uid, chksum)).examine(local=True)
    return [finding for finding in report.findings if finding.level is not Level.OK]


async def test_every_head_names_the_one_that_lacks_a_file(heads: ThreeStores) -> None:
    heads.add("a", ONE, TWO)
    for uid in (ONE, TWO):
        (finding,) = await status(heads, uid)
        assert (finding.level, finding.subject) == (Level.WARNING, THREE)
        assert finding.detail == "head3 lacks 1 file: a (whole on head1, head2)"
        assert finding.command == f"cw-headctl --head {THREE} files sync"
    (finding,) = await status(heads, THREE)
    assert (finding.detail, finding.command) == ("it lacks 1 file: a (whole on head1, head2)", "cw-headctl files sync")


async def test_a_new_head_is_told_to_sync_and_keeps_the_id_of_an_empty_store(heads: ThreeStores) -> None:
    heads.named.clear()
    heads.add("a")
    heads.add("b")
    (unmounted,) = await status(heads, THREE)
    assert "mount -a" in unmounted.todo
    heads.add("a", ONE, TWO)
    heads.add("b", ONE, TWO)
    (new,) = await status(heads, THREE)
    assert new.detail == "objects refer to 2 files, and none of them is there; head1, head2 can supply them"
    assert (new.id, new.level, new.command) == (unmounted.id, Level.FAILED, "cw-headctl files sync")
    assert "mount -a" not in new.todo
    assert compute_former_id(new) == compute_former_id(unmounted)


async def test_a_transfer_is_no_problem_until_it_fails(heads: ThreeStores) -> None:
    heads.add("a", ONE, TWO)
    heads.add("b", ONE, TWO)
    heads.named.remove("kernel")
    heads.copies[THREE].coming |= {"a", "b"}
    assert await status(heads, ONE) == await status(heads, THREE) == []
    heads.copies[THREE].coming.remove("a")
    heads.copies[THREE].failures["a"] = "the disk has no room"
    for uid in (ONE, THREE):
        (finding,) = await status(heads, uid)
        assert finding.detail.endswith("1 file: a (whole on head1, head2); the last fetch failed: the disk has no room")


async def test_a_file_that_no_head_has_is_one_finding_even_if_it_is_awaited(heads: ThreeStores) -> None:
    heads.add("a")
    heads.copies[ONE].coming.add("a")
    (finding,) = await status(heads, ONE)
    assert (finding.level, compute_former_id(finding), finding.command) == (Level.FAILED, "a3d1b7", None)
    assert finding.detail.startswith("a is missing on every head")


async def test_a_head_that_is_down_is_never_said_to_lack_a_file(heads: ThreeStores) -> None:
    heads.add("a", THREE)
    heads.add("b", ONE, TWO)
    await heads.surveyor[ONE].survey()
    heads.states[THREE] = HeadState.DOWN
    heads.clock.move(7200)
    (finding,) = await status(heads, ONE)
    assert (finding.level, compute_former_id(finding)) == (Level.FAILED, "a3d1b7")
    assert finding.detail == (
        "this head lacks a, and no head that answered has a copy; "
        "head3 could not be asked (it is down), and had it 2 hours ago"
    )


@pytest.mark.parametrize("was_asked_before", [False, True])
async def test_a_file_is_not_lost_while_its_holder_is_silent(heads: ThreeStores, *, was_asked_before: bool) -> None:
    heads.add("a", THREE)
    if was_asked_before:
        await heads.surveyor[ONE].survey()
    heads.states[THREE] = HeadState.SUSPECT
    (finding,) = [one for one in await status(heads, ONE) if one.subject != TWO]
    assert (finding.level, finding.cause) == (Level.WARNING, "head-lacks-files")
    assert finding.todo.startswith("when all heads answer, look again: `cw-headctl status`")
    view = heads.surveyor[ONE].last
    assert (view.is_lost("a"), view.is_elsewhere("a")) == (False, False)


@pytest.mark.parametrize("others", [HeadState.UP, HeadState.SUSPECT, HeadState.DOWN])
async def test_a_slow_moment_during_a_fetch_ends_no_ignoring(heads: ThreeStores, others: HeadState) -> None:
    heads.add("lost")
    examiner = await doctor(heads, ONE)
    await examiner.ignore((await examiner.examine(local=True)).findings[0].id)
    heads.add("large", TWO, THREE)
    heads.copies[ONE].coming.add("large")
    heads.copies[ONE].is_slow = True
    heads.states |= {TWO: others, THREE: others}
    report = await examiner.examine(local=True)
    assert report.level is (Level.FAILED if others is HeadState.DOWN else Level.WARNING)
    assert others is HeadState.DOWN or not [one for one in report.findings if "large" in one.items]
    heads.copies[ONE].is_slow = False
    heads.states |= {TWO: HeadState.UP, THREE: HeadState.UP}
    assert (await examiner.examine(local=True)).level is Level.OK


async def test_a_sync_is_not_advised_for_a_directory(heads: ThreeStores) -> None:
    heads.add("repo/", ONE, TWO)
    heads.stores[ONE].put("repo", b"content")
    (finding,) = [one for one in await status(heads, ONE) if one.subject == THREE]
    assert (finding.command, finding.todo.split()[0]) == (None, "copy")


async def test_the_advice_of_another_head_is_for_that_head(heads: ThreeStores) -> None:
    heads.add("a", ONE, TWO)
    heads.copies[THREE].failures["a"] = Message(t"To make room: {ctl('files', 'rm')}")
    assert (await status(heads, ONE))[0].detail.endswith(f"cw-headctl --head {THREE} files rm")
    assert (await status(heads, THREE))[0].detail.endswith("cw-headctl files rm")
    assert (await status(heads, ONE))[0].description.commands == [ctl("--head", THREE, "files", "rm", on=THREE)]
    heads.copies[THREE].failures["a"] = "cannot write `cw-headctl files rm`"
    (finding,) = await status(heads, ONE)
    assert (finding.description.commands, "--head" in finding.detail) == ([], False)


async def test_a_witness_lacks_nothing_and_names_the_others(heads: ThreeStores) -> None:
    heads.change(THREE, witness=True)
    heads.add("a", ONE, TWO)
    assert await status(heads, ONE) == await status(heads, THREE) == []
    heads.add("b", ONE)
    assert [finding.subject for finding in await status(heads, THREE)] == [TWO]


async def test_a_damaged_copy_fails_its_head_and_warns_on_the_others(heads: ThreeStores) -> None:
    heads.copies[TWO].differing.add("kernel")
    (there,), (elsewhere,) = await status(heads, TWO), await status(heads, ONE)
    assert (there.level, there.command) == (Level.FAILED, "cw-headctl files sync")
    assert (elsewhere.level, elsewhere.command) == (Level.WARNING, f"cw-headctl --head {TWO} files sync")
    assert elsewhere.detail == "head2 has a damaged copy of 1 file: kernel (whole on head1, head3)"


@pytest.mark.parametrize("is_shorter", [False, True])
async def test_a_repair_says_that_it_undoes_a_rebuild(heads: ThreeStores, *, is_shorter: bool) -> None:
    heads.copies[TWO].differing.add("kernel")
    if is_shorter:
        heads.stores[TWO].put("kernel", b"")
    for uid in (ONE, TWO):
        (finding,) = await status(heads, uid)
        sync, register = finding.advice.commands
        assert (str(sync), "old content" in finding.todo) == (finding.command, True)
        assert register == ctl("images", "set", "kernel", "--content", "kernel", on=TWO)


async def test_a_repair_is_advised_only_with_a_checksum(heads: ThreeStores) -> None:
    heads.stores[TWO].put("kernel", b"")
    (finding,) = await status(heads, TWO)
    assert (finding.check, finding.command) == ("incomplete files", "cw-headctl files sync")
    for uid in (ONE, TWO):
        (finding,) = await status(heads, uid, chksum=None)
        assert (finding.command, "files sync" in finding.todo) == (None, False)


async def test_sync_is_not_advised_on_the_store_of_the_platform(heads: ThreeStores) -> None:
    heads.add("a", ONE, TWO)
    heads.use_platform_store()
    (finding,) = await status(heads, THREE)
    assert (finding.command, "cw-imgctl" in finding.todo) == (None, True)


async def test_a_name_gets_into_no_advice(heads: ThreeStores) -> None:
    heads.change(ONE, description="`reboot`")
    heads.change(TWO, description="`halt`")
    heads.add("`poweroff`", ONE)
    heads.stores[THREE].put("`poweroff`", b"")
    findings = await status(heads, ONE, chksum=None)
    assert len(findings) == 2
    assert not [word for word in ("reboot", "halt", "poweroff") for one in findings if word in one.todo]


async def test_a_finding_stays_ignored_while_its_head_reboots(heads: ThreeStores) -> None:
    heads.add("a", ONE, TWO)
    examiner = await doctor(heads, ONE)
    await examiner.ignore((await examiner.examine(local=True)).findings[0].id)
    for state in (HeadState.DOWN, HeadState.UP):
        heads.states[THREE] = state
        assert (await examiner.examine(local=True)).level is Level.OK


async def test_files_that_a_head_lacks_are_items_and_keep_the_former_id(heads: ThreeStores) -> None:
    heads.add("a", ONE, TWO)
    findings = [*await status(heads, ONE), *await status(heads, THREE)]
    assert [(compute_former_id(one), one.items) for one in findings] == [("e91f5c", ("a",)), ("0daed0", ("a",))]


async def test_an_unread_copy_is_no_finding_and_a_source_but_does_not_count(heads: ThreeStores) -> None:
    for uid in (TWO, THREE):
        heads.copies[uid].unread.add("kernel")
    assert await status(heads, ONE) == await status(heads, TWO) == []
    assert (await heads.surveyor[TWO].sole_files([ONE]))[ONE].files == ["kernel"]
    heads.add("a", TWO, THREE)
    for uid in (TWO, THREE):
        heads.copies[uid].unread.add("a")
    (finding,) = await status(heads, ONE)
    assert finding.detail == "it lacks 1 file: a (not yet verified on head2, head3)"


async def test_records_that_disagree_are_a_finding(heads: ThreeStores) -> None:
    facts = HolderFacts(await heads.surveyor[ONE].survey(), heads.clock.now(), disputed=["kernel"])
    finding = check_holders(facts)[-1]
    assert (finding.level, finding.cause, finding.items) == (Level.FAILED, "records-disagree", ("kernel",))


async def test_a_copy_that_cannot_be_read_is_a_warning_on_all_heads(heads: ThreeStores) -> None:
    heads.copies[TWO].unreadable.add("kernel")
    (there,), (elsewhere,) = await status(heads, TWO), await status(heads, ONE)
    assert (there.detail, there.command) == ("it cannot read its copy of kernel", "cw-headctl files verify")
    assert elsewhere.command == f"cw-headctl --head {TWO} files verify"
    assert heads.surveyor[ONE].last.of("kernel").present == (ONE, THREE)
