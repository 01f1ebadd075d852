"""`[files] keep`: every reading of the line protects, and what matches nothing is reported."""

import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from agent.config import load
from agent.files.references.match.keep_patterns import KeepPatterns

RESCUE, MEMTEST, ROCKY, OLD = "rescue.iso", "memtest.iso", "Rocky 9.iso", "isos/old.iso"
FILES = [RESCUE, MEMTEST, ROCKY, OLD, "live.img", "a,b;c.img", "disk [1].img", "build #2.img", "#recycle/x", "bob's"]


def patterns(line):
    text = f"[head]\nuid = {'a' * 32}\nbase_ini = /nowhere\n[files]\nkeep = {line}\n"
    return KeepPatterns(load(Path("/head-agent.ini"), {}, text).files.keep, ["/srv/store"])


@pytest.mark.parametrize(
    ("line", "kept"),
    [
        ("", []),
        ("rescue*; memtest*, Rocky 9.iso", [RESCUE, MEMTEST, ROCKY]),
        *(
            (line, [RESCUE, MEMTEST])
            for line in (
                "rescue* memtest*",
                "rescue*;memtest*",
                "rescue* ; memtest*",
                "[rescue*, memtest*]",
                '["rescue*", "memtest*"]',
                "'rescue*, memtest*'",
                "(rescue.iso memtest.iso)",
                "{rescue,memtest}.iso",
                "\n  - rescue*  # not live.img\n  - memtest*",
                "rescue*, memtest* ; for bad days",
                "./rescue.iso, /srv/store/memtest.iso",
                "**/rescue*, /memtest.iso",
            )
        ),
        *((line, [ROCKY]) for line in ("Rocky 9.iso", r"Rocky\ 9.iso", '"Rocky 9.iso"', "Rocky?9.iso")),
        *(
            (line, [OLD])
            for line in ("isos", "isos/", "./isos/*", r"isos\old.iso", "/srv/store/isos/", "isos/**/*.iso")
        ),
        *((name, [name]) for name in ("a,b;c.img", "disk [1].img", "build #2.img", "bob's")),
        ("[^x]ive.img", ["live.img"]),
        ("build #{1..3}.img", ["build #2.img"]),
        ("/srv/sto*/isos/*", [OLD]),
        ("#recycle", ["#recycle/x"]),
        ("live.img, #recycle", ["live.img", "#recycle/x"]),
    ],
)
def test_a_file_is_kept_if_any_reading_names_it(line, kept):
    keep = patterns(line)
    assert [name for name in FILES if keep.match([name])] == kept
    assert keep.unmatched(FILES) == []


@pytest.mark.parametrize("line", ["caf\u00e9*", "cafe\u0301*"])
@pytest.mark.parametrize("name", ["caf\u00e9.iso", "cafe\u0301.iso"])
def test_an_accent_matches_however_it_is_encoded(line, name):
    assert patterns(line).match([name])


@pytest.mark.parametrize("name", ["year=2024/a.iso", "[old]"])
def test_a_further_line_can_look_like_a_key_or_a_section(name):
    assert patterns(f"rescue*\n  {name}").match([name])


@pytest.mark.parametrize(
    ("line", "unmatched"),
    [
        ("rescue*, memtset*", ["memtset*"]),
        ("Rocky 8.iso; RESCUE.ISO live.img # for tests", ["Rocky 8.iso", "RESCUE.ISO"]),
        ("rescue* ; memtset*", ["memtset*"]),
        ("/srv/other/rescue.iso", ["/srv/other/rescue.iso"]),
    ],
)
def test_what_matches_no_file_is_named(line, unmatched):
    assert patterns(line).unmatched(FILES) == unmatched


def test_a_pattern_matches_a_whole_name_or_directory():
    for pattern in ("rescue*", "old/*", "old", "old/"):
        assert patterns(f"x, {pattern}").match(["old/rescue-7.iso"]) == pattern
    assert patterns("rescue").match(["old/rescue-7.iso"]) is None


@seed(1)
@given(st.text("ab*?[]{}(),;#'\"\\/.- ", max_size=14), st.text("ab[]{};#,- ", min_size=1, max_size=3))
def test_any_line_keeps_at_least_what_its_plain_words_match(line, name):
    keep = patterns(line)
    assert all(part in line for part in keep.unmatched([name]))
    if not re.search(r"\s[#;]", line.strip()):
        for word in re.findall(r"[^\s,]+", line):
            assert keep.match([name]) or not fnmatchcase(f"/{name}/", f"*/{word.strip('/')}/*")
