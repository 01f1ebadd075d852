"""A restore prints the command that undoes it, or says that there is none."""

import re
from pathlib import Path

from agent.ctl.commands.database.backup_views import Restoration, restored
from agent.database.wire import RestoreResult
from tests.copies.three_heads import three_heads


def test_the_printed_command_undoes_a_restore_after_another_one(tmp_path: Path) -> None:
    with three_heads(tmp_path) as (head, _, _):
        wrong = head.ctl("database", "backup").stdout.strip()
        (head.root / "a.img").write_bytes(b"\0image")
        head.ctl("images", "add", "newest", "a.img")
        (undo,) = re.findall("cw-headctl (database restore .*)", head.ctl("database", "restore", "--yes", wrong).stdout)
        head.ctl("database", "restore", "--yes", wrong)
        assert head.ctl(*undo.split(), "--yes").returncode == 0
        assert [image["name"] for image in head.ask("/images")["data"].values()] == ["newest"]


def test_a_restore_without_a_backup_warns() -> None:
    result = RestoreResult("a.db", "old.db", [], 0, "", everything=False, backup_failure="the disk is full")
    assert "the next restore deletes it" in str(list(restored(Restoration("a.db", result))))
