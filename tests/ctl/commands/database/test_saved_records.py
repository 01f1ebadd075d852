"""The files of `database save`."""

import errno
import gzip
import os
from pathlib import Path

import pytest

from agent.ctl.display.errors import ExitStatus
from tests.support.agents.local_head import LocalHead
from tests.support.ctl.running import ctl
from tests.support.ctl.scripted_agent import ok, scripted


def test_a_save_that_fails_keeps_the_old_file_and_leaves_no_other(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(_fd: int) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    path = tmp_path / "saves" / "saved.json"
    path.parent.mkdir()
    path.write_text("mine")
    monkeypatch.setattr(os, "fsync", refuse)
    with scripted(tmp_path, {"GET /database/records": ok({"records": []})}) as agent:
        done = ctl(agent.socket, "database", "save", str(path), "--force")
    assert done.returncode == ExitStatus.FAILED
    assert "No space left on device" in done.stderr
    assert [file.read_text() for file in path.parent.iterdir()] == ["mine"]


@pytest.mark.uid0
async def test_a_file_of_the_wrong_kind_is_refused_with_the_right_command(tmp_path):
    saved = tmp_path / "saved.json"
    packed = tmp_path / "saved.json.gz"
    async with LocalHead(tmp_path).running() as head:
        await head.ctl("database", "save", str(saved))
        packed.write_bytes(gzip.compress(saved.read_bytes()))
        restored = await head.ctl("database", "restore", str(saved), "--yes")
        restored_packed = await head.ctl("database", "restore", str(packed), "--yes")
        loaded = await head.ctl("database", "load", str(packed), "--yes")
    assert (restored.returncode, f"database load {saved}" in restored.stderr) == (ExitStatus.USAGE, True)
    assert restored_packed.returncode == ExitStatus.FAILED
    assert (loaded.returncode, f"database load {packed}.unpacked" in loaded.stderr) == (ExitStatus.USAGE, True)


@pytest.mark.uid0
@pytest.mark.parametrize("encoding", ["utf-16", "utf-16-le", "latin-1"])
def test_saved_records_must_be_utf_8(tmp_path, encoding):
    file = tmp_path / "records.json"
    file.write_text('{"records": [], "by": "J\u00fcrgen"}', encoding)
    done = ctl(tmp_path / "none", "database", "load", str(file))
    assert done.returncode == 2
    assert f"{file}: it is not JSON (it must be UTF-8" in done.stderr


@pytest.mark.parametrize("depth", [40_000, 400_000])
def test_no_depth_of_a_file_ends_in_a_traceback(tmp_path, depth):
    file = tmp_path / "deep.json"
    file.write_text('{"records":' * depth + "1" + "}" * depth)
    assert ctl(tmp_path / "none", "database", "load", str(file)).stderr.startswith("cw-headctl: cannot load")
