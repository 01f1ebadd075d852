"""`database save` replaces a file completely or not at all."""

from __future__ import annotations

import errno
import os
from pathlib import Path

import pytest

from agent.ctl.result import ExitStatus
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
