"""What an error prevents shows in the exit status, the JSON, the journal and a finding."""

import contextlib
import json
import os

import pytest

from agent.config import load
from agent.files.failures import FailedRemoval
from agent.files.file_entries import SlotAccess
from tests.files.disk.unprivileged_store import AGENT, as_agent, files, root
from tests.files.small_store import HOUR, setup, store
from tests.support.agents.local_head import LocalHead
from tests.support.logs import log_lines
from tests.support.machine.disk_faults import read_only
from tests.support.machine.file_trees import write
from tests.support.waiting import eventually, wait_for

__all__ = ["files", "root", "setup", "store"]


def failures(lines):
    found = [line for line in lines if line["event"] == "Files cannot be moved or deleted"]
    return [(line["action"], line["cause"], *line["filename"]) for line in found]


async def lasting(setup):
    return await setup.service.failures.list_lasting(await setup.store.list_trash())


async def causes(head):
    return {finding.get("cause") for finding in (await head.data("GET", "/head/doctor"))["findings"]}


@pytest.mark.release
@pytest.mark.root
async def test_no_command_succeeds_on_a_read_only_store(tmp_path):
    head = LocalHead(tmp_path)
    head.config.write_text(head.config.read_text().replace("[files]\n", "[files]\nmin_age = 1s\n"))
    head.live.config = load(head.config, {})
    write(head.store, ["trashed", "dead.part"])

    async with head.running():
        await eventually(head.unused, lambda names: len(names) == 2)
        assert (await head.ctl("files", "rm", "trashed", "--yes", "--force")).returncode == 0
        with read_only(head.store):
            for words, logged in {
                "files rm --yes": ("remove", "removal", "dead.part"),
                "--all-heads files rm --yes": ("remove", "removal", "dead.part"),
                "files empty-trash --yes": ("delete", "empty-trash", "trashed"),
                "files empty-trash --yes --force": ("delete", "empty-trash", "trashed"),
                "files restore trashed": ("restore", "restore", "trashed"),
                "database clean --yes": ("remove", "database-clean", "dead.part"),
            }.items():
                with log_lines() as lines:
                    done = await head.ctl("--json", *words.split())
                assert (done.returncode, "read-only" in done.stdout.lower()) == (3, True), (words, done)
                assert logged in failures(lines)
                if "--all-heads" in words:
                    assert json.loads(done.stdout)[head.uid]["exit_status"] == 3
            assert (await head.ctl("files", "rm", "--dry-run")).returncode == 0
            assert "file-operation-failed" in await causes(head)
        assert "file-operation-failed" not in await causes(head)
        assert "backup" not in (await head.ctl("database", "clean", "--dry-run")).stdout


async def test_a_clean_without_its_file_store_is_degraded(tmp_path):
    head = LocalHead(tmp_path)
    head.store.rmdir()
    async with head.running():
        done = await head.ctl("--json", "database", "clean", "--yes")
    assert (done.returncode, "No such file" in json.loads(done.stdout)["store_error"]) == (3, True)


async def test_only_a_file_that_would_go_is_a_failure(setup, store):
    setup.set(min_age=HOUR, keep=("protected",))
    for name in ("old", "protected", "kernel"):
        store.put(name, blocked="is read-only")
    store.put("open", blocked="is read-only", busy="is in use")
    store.put("linked", blocked="is read-only", links=2)
    store.move(2 * HOUR)
    for number in range(1000):
        store.put(f"new{number}", blocked="is read-only")
    removal = await setup.service.remove()
    assert [file.filename for file in removal.meta["kept"] if file.failed] == ["old"]


async def test_a_failed_move_lasts_until_the_file_is_needed(setup, store):
    store.stuck["unused"] = "Input/output error"
    assert [file.failed for file in (await setup.service.remove()).kept] == [True]
    await setup.unused()
    assert await lasting(setup) == store.stuck
    setup.references.filenames.add("unused")
    await setup.unused()
    assert await lasting(setup) == {}


@pytest.mark.parametrize(("cause", "age", "full"), [("expiry", 1000 * HOUR, 50), ("watermark", 2 * HOUR, 99)])
async def test_a_failed_deletion_in_the_background_lasts_until_it_succeeds(setup, store, cause, age, full):
    await setup.service.remove()
    await setup.wait(age)
    store.full = full
    store.stuck["unused"] = "Input/output error"
    with log_lines() as lines:
        await setup.service.trash.maintain()
    assert failures(lines) == [("delete", cause, "unused")]
    assert await lasting(setup) == store.stuck
    store.stuck.clear()
    await setup.service.trash.maintain()
    assert await lasting(setup) == {}


@pytest.mark.uid0
async def test_a_slot_of_root_shows_before_any_deletion(root, files):
    write(root, [".trash/0001/old.iso"])
    with as_agent():
        (file,) = await files.list_trash()
        (obstacle,) = await files.purge([file])
    assert (file.access, obstacle.is_error) == (SlotAccess.FOREIGN, True)
    assert f"chown -R clusterware-agent: {root}/.trash" in obstacle.reason
    os.chown(root / ".trash/0001", AGENT, AGENT)
    with as_agent():
        assert [file.access for file in await files.list_trash()] == [SlotAccess.WRITABLE]


@pytest.mark.release
@pytest.mark.root
async def test_a_failure_outlasts_a_restart_but_not_its_repair(tmp_path):
    head = LocalHead(tmp_path)
    head.set("files", min_age=0.01)
    write(head.store, ["trashed", "unused"])
    saved = head.live.config.state.directory / "file-failures.json"

    async def failed_files():
        findings = (await head.data("GET", "/head/doctor"))["findings"]
        return [name for one in findings if one["cause"] == "file-operation-failed" for name in one["items"]]

    with contextlib.ExitStack() as fault:
        async with head.running():
            await eventually(head.unused, lambda names: len(names) == 2)
            await head.data("POST", "/head/files/remove?force=1", {"filenames": ["trashed"]})
            fault.enter_context(read_only(head.store))
            await head.ctl("files", "rm", "--yes")
            await head.data("DELETE", "/head/files/trash")
            await wait_for(lambda: saved.exists() and all(json.loads(saved.read_text()).values()))
        async with head.running():
            await head.unused()
            assert await failed_files() == ["trashed", "unused"]
    async with head.running():
        await head.unused()
        assert await failed_files() == []


@pytest.mark.parametrize("content", ["{", '{"in_store": 1}'])
async def test_a_damaged_list_of_failures_is_dropped(tmp_path, content):
    head = LocalHead(tmp_path)
    head.set("files", min_age=0)
    head.state.mkdir(exist_ok=True)
    saved = head.state / "file-failures.json"
    saved.write_text(content)
    write(head.store, ["stuck.iso"])
    async with head.running():
        (file,) = await head.agent.files.service._store.stat_files(["stuck.iso"])
        head.agent.files.service.failures.report_removal([FailedRemoval(file, "I/O error")])
        await wait_for(lambda: saved.exists() and "I/O error" in saved.read_text())
