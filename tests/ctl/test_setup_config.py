"""What `cw-headctl setup` asks and keeps when it changes a configuration. Nothing here changes the machine."""

from __future__ import annotations

import io
import os
from argparse import Namespace
from pathlib import Path

import pytest

from agent.ctl.commands.config import replace_file
from agent.ctl.commands.setup import _edit_config
from agent.ctl.result import CliError
from tests.support.ctl.running import ONE, TWO


def edit(directory: Path, *, yes: bool = False, **options: str) -> str:
    unset = dict.fromkeys(("uid", "store", "boot", "services", "platform_url"))
    text = f"[head]\nuid = {ONE}\n[state]\ndirectory = {directory}\n[services]\npatterns = httpd\n"
    return _edit_config(Namespace(yes=yes, **unset | options), directory / "head-agent.ini", text)


@pytest.fixture(autouse=True)
def _no_terminal(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO())


def test_a_head_keeps_its_uid(tmp_path: Path) -> None:
    with pytest.raises(CliError, match="a head keeps its uid"):
        edit(tmp_path, yes=True, uid=TWO)


def test_a_value_is_replaced_only_with_consent(tmp_path: Path) -> None:
    with pytest.raises(CliError, match="add --yes"):
        edit(tmp_path, services="nginx")
    assert "patterns = nginx" in edit(tmp_path, yes=True, services="nginx")


def test_a_replaced_file_keeps_its_mode_and_the_link_to_it(tmp_path: Path) -> None:
    real, link = tmp_path / "real.ini", tmp_path / "link.ini"
    real.touch(0o600)
    link.symlink_to(real)
    replace_file(link, "new")
    assert (link.is_symlink(), real.read_text(), real.stat().st_mode & 0o777) == (True, "new", 0o600)


@pytest.mark.root
def test_a_replaced_file_keeps_its_owner(tmp_path: Path) -> None:
    path = tmp_path / "head-agent.ini"
    path.touch()
    os.chown(path, 1234, 5678)
    replace_file(path, "new")
    assert (path.stat().st_uid, path.stat().st_gid) == (1234, 5678)
