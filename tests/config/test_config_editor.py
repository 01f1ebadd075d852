"""Setting a key in a configuration file."""

from pathlib import Path

import pytest

from agent.config import load
from agent.config.editor import set_key
from agent.config.template import template

UID = "a" * 32


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", "[files]\nroot = /new\n"),
        ("[log]\nlevel = info", "[log]\nlevel = info\n\n[files]\nroot = /new\n"),
        ("[files]\nkeep = a\n[log]\n", "[files]\nroot = /new\nkeep = a\n[log]\n"),
        ("[files]\n# Where.\n#root = /x\n\n[log]\n", "[files]\n# Where.\n#root = /x\nroot = /new\n\n[log]\n"),
        ("[files]\nroot: /old\n  /more\nkeep = a\n", "[files]\nroot = /new\nkeep = a\n"),
        ("[files]\n  root = /old\n    /more\n  keep = a\n", "[files]\n  root = /new\n  keep = a\n"),
        ("[files]\n  keep = a\n", "[files]\n  root = /new\n  keep = a\n"),
        ("[other]\nroot = /x\n[files]\n", "[other]\nroot = /x\n[files]\nroot = /new\n"),
    ],
)
def test_setting_a_key_changes_nothing_else(before: str, after: str) -> None:
    assert set_key(before, "files", "root", "/new") == after
    assert set_key(after, "files", "root", "/new") == after


def test_keys_of_the_shipped_file_can_be_set(tmp_path: Path) -> None:
    text = set_key("\n".join(template()), "head", "uid", UID)
    text = set_key(text, "services", "patterns", "httpd, a*")
    config = load(tmp_path / "absent", {}, text)
    assert config.head.uid == UID
    assert config.services.patterns == ("httpd", "a*")


def test_a_header_can_have_a_comment() -> None:
    assert set_key("[head] # mine\nuid = x\n", "head", "uid", "y") == "[head] # mine\nuid = y\n"
