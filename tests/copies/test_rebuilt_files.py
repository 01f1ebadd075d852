"""A sync puts the recorded content back over a registered file with a new mtime only if that file is named."""

import asyncio
import json
import os
import re
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.copies.local.stored_readings import READINGS_FILE
from agent.ctl.display.errors import ExitStatus
from tests.copies.three_heads import StoreHead, three_heads
from tests.support.ctl.running import ctl

OLD = b"\0the old build"
NEW = b"\0the new build"
NAME = "gpu.img"


@pytest.fixture
def heads(tmp_path: Path) -> Iterator[list[StoreHead]]:
    """The first head has registered a file, and the second has fetched it."""
    with three_heads(tmp_path) as heads:
        one, two, _ = heads
        (one.root / NAME).write_bytes(OLD)
        os.utime(one.root / NAME, (1e9, 1e9))
        one.ctl("images", "add", "gpu", NAME)
        assert two.ctl("files", "sync").returncode == 0
        yield heads


def rebuild(path: Path, content: bytes = NEW) -> None:
    path.write_bytes(content)
    os.utime(path, (1.5e9, 1.5e9))


def rebuild_smaller(path: Path) -> None:
    rebuild(path, NEW[:5])


def rebuild_by_rename(path: Path) -> None:
    rebuild(path.with_name("next"))
    path.with_name("next").rename(path)


def rot(path: Path) -> None:
    status = path.stat()
    path.write_bytes(NEW)
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


def read_again_after_a_restart(head: StoreHead) -> None:
    head.ctl("files", "verify")
    head.stop()
    head.start()
    head.ctl("files", "verify")


def find_command(text: str, start: str) -> list[str]:
    (command,) = re.findall(rf"cw-headctl ((?:--head \w+ )?{start} [^`\n]*?{NAME})", text)
    return shlex.split(command)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("number", [1, 0])
@pytest.mark.parametrize("change", [rebuild, rebuild_smaller, rebuild_by_rename])
def test_a_rebuilt_file_stays_until_it_is_named(heads: list[StoreHead], number: int, change) -> None:
    head = heads[number]
    path = head.root / NAME
    change(path)
    content = path.read_bytes()
    read_again_after_a_restart(head)
    done = head.ctl("files", "sync", "--yes")
    assert (done.returncode, path.read_bytes()) == (ExitStatus.DEGRADED, content)
    assert head.ctl(*find_command(done.stdout, "files sync"), "--yes").returncode == 0
    assert path.read_bytes() == OLD


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize("number", [1, 0])
def test_a_file_that_rots_is_repaired(heads: list[StoreHead], number: int) -> None:
    head = heads[number]
    rot(head.root / NAME)
    read_again_after_a_restart(head)
    assert head.ctl("files", "sync", "--yes").returncode == 0
    assert (head.root / NAME).read_bytes() == OLD


def test_without_a_reading_the_recorded_mtime_shows_the_rot(heads: list[StoreHead]) -> None:
    one = heads[0]
    one.stop()
    (one.head.state / READINGS_FILE).unlink(missing_ok=True)
    rot(one.root / NAME)
    one.start()
    assert one.ctl("files", "sync", "--yes").returncode == 0
    assert (one.root / NAME).read_bytes() == OLD


def test_the_registered_rebuild_replaces_the_old_build_on_the_other_heads(heads: list[StoreHead]) -> None:
    one, two, _ = heads
    rebuild(one.root / NAME)
    assert one.ctl(*find_command(one.ctl("files", "verify").stdout, "images set")).returncode == 0
    two.work()
    two.ctl("files", "verify")
    assert two.ctl("files", "sync", "--yes").returncode == 0
    assert (two.root / NAME).read_bytes() == NEW


def test_a_file_that_is_rebuilt_after_the_plan_stays(heads: list[StoreHead]) -> None:
    one = heads[0]
    rot(one.root / NAME)

    def agree() -> str:
        rebuild(one.root / NAME)
        return "y"

    done = one.run(asyncio.to_thread(ctl, one.head.unix, "files", "sync", operator=agree))
    assert (done.returncode, (one.root / NAME).read_bytes()) == (ExitStatus.DEGRADED, NEW)


def test_an_upload_with_a_new_mtime_is_repaired(heads: list[StoreHead], tmp_path: Path) -> None:
    one, two, _ = heads
    (tmp_path / "upload").write_bytes(OLD)
    name = json.loads(one.ctl("images", "add", "cpu", tmp_path / "upload", "--json").stdout)["content"]["filename"]
    two.work()
    rebuild(one.root / name)
    assert one.ctl("files", "sync", "--yes").returncode == 0
    assert (one.root / name).read_bytes() == OLD


@pytest.mark.release
def test_a_sync_of_all_heads_leaves_it_and_fetches_the_rest(heads: list[StoreHead]) -> None:
    one, two, three = heads
    rebuild(one.root / NAME)
    two.ctl("--all-heads", "files", "sync", "--yes")
    assert [(head.root / NAME).read_bytes() for head in heads] == [NEW, OLD, OLD]
    done = three.ctl("--head", one.uid, "files", "sync", "--yes")
    assert three.ctl(*find_command(done.stdout, "files sync"), "--yes").returncode == 0
    assert (one.root / NAME).read_bytes() == OLD


@pytest.mark.release
def test_a_program_names_the_file_in_repair(heads: list[StoreHead]) -> None:
    one = heads[0]
    rebuild(one.root / NAME)
    for body, content in (({}, NEW), ({"repair": [NAME], "keep_rebuilt": True}, NEW), ({"repair": [NAME]}, OLD)):
        job = one.run(one.head.data("POST", "/head/files/sync", body))
        (file,) = one.ask(f"/head/files/jobs/{job['id']}?wait=20")["data"]["files"]
        assert (file["cause"], (one.root / NAME).read_bytes()) == ("rebuilt" if content == NEW else None, content)


@pytest.mark.quick_cases(1)
@pytest.mark.parametrize(("viewer", "change"), [(1, rebuild), (0, rebuild), (0, rebuild_smaller)])
def test_the_finding_offers_both_ways_and_chooses_none(heads: list[StoreHead], viewer: int, change) -> None:
    one = heads[0]
    change(one.root / NAME)
    one.ctl("files", "verify")
    one.ctl("files", "missing")
    findings = heads[viewer].ask("/head/doctor")["data"]["findings"]
    (finding,) = [finding for finding in findings if finding["check"] in ("damaged files", "incomplete files")]
    assert finding["command"] is None
    assert "images set" in finding["todo"]
    assert heads[viewer].ctl(*find_command(finding["todo"], "files sync"), "--yes").returncode == 0
    assert (one.root / NAME).read_bytes() == OLD
