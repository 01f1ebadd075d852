"""An indented line below `keep` has more names of files, unless it is plainly a key."""

from pathlib import Path

import pytest

from agent.config.editor import set_key
from agent.config.loader import load
from agent.config.parser import ConfigError

HEAD = f"[head]\nuid = {'a' * 32}\nbase_ini = /nowhere/base.ini\n"
NAMES_OF_FILES = ["year=2024, memtest*", "year=2024 memtest*", "a=1/* b=2/*", "level=3/*", "files=old, x", "a=b # c"]


def files(text):
    return load(Path("/head-agent.ini"), {}, f"{HEAD}[files]\n{text}\n").files


@pytest.mark.parametrize("line", NAMES_OF_FILES)
@pytest.mark.parametrize("continuation", ["\n  ", " \\\n"])
def test_a_name_can_have_an_equals_sign(line, continuation):
    assert files(f"keep = rescue*{continuation}{line}") == files(f"keep = rescue*, {line}")


@pytest.mark.parametrize("line", NAMES_OF_FILES)
def test_the_line_stays_with_its_key_when_another_is_set(line):
    text = set_key(f"[files]\nkeep = rescue*\n  {line}\n", "files", "root", "/srv")
    assert files(text).keep == files(f"keep = rescue*, {line}").keep


@pytest.mark.parametrize("line", ["min_age=2h", "Min-Age=1h 60min", "min_age = 2h"])
def test_a_key_of_the_section_is_a_key(line):
    assert files(f"keep = a\n  {line}") == files("keep = a\nmin_age = 2h")


@pytest.mark.parametrize("line", ["min_ag = 7d", "min_ag= 7d", "min_ag =7d", "level = debug"])
def test_a_wrong_key_is_not_taken_for_names(line):
    with pytest.raises(ConfigError, match="is not a key"):
        files(f"keep = a\n  {line}")
