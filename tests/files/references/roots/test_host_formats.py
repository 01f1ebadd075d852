"""Each host file is read with the quoting of its own format."""

import os
import re
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.files.references.roots.host_formats import iter_exports, iter_fstab_sources, iter_unit_sources

FSTAB = [
    (b"# a\n\n \t/s/a.iso\t/mnt iso9660 loop 0 0\r\n", [(3, "/s/a.iso")]),
    (b"  #/s/a.iso /mnt iso9660\n", []),
    (rb"/s/Rocky\0409\134#1.iso /mnt iso9660", [(1, "/s/Rocky 9\\#1.iso")]),
    (b'"/s/a b" /mnt none bind', [(1, '"/s/a')]),
    (b"/s/a /mnt none bind \\\n/s/b /mnt none bind", [(1, "/s/a"), (2, "/s/b")]),
    (b"/s/caf\xe9\x0c%% /mnt none bind", [(1, "/s/caf\udce9\x0c%%")]),
]
EXPORTS = [
    (b"# a\n\n  /s/a *(ro) # /s/b\n/s/c\r\n", [(3, "/s/a"), (4, "/s/c")]),
    (b'"/s/a b" n1(ro)\n/s/"c #d"/e n1', [(1, "/s/a b"), (2, "/s/c #d/e")]),
    (rb"/s/a\040b\042#1\x -ro n1", [(1, '/s/a b"#1\\x')]),
    (b"/s/a\\\n\t/s/host(ro) \\\n n2(ro)\n/s/b n1", [(1, "/s/a"), (4, "/s/b")]),
    (b"\\\n  /s/a n1", [(2, "/s/a")]),
    (b'"/s/a\\\n   b" n1\n/s/c', [(1, "/s/a b"), (3, "/s/c")]),
    (b'# 19" racks \\\n/s/a n1 # old \\\n/s/b n1', [(2, "/s/a"), (3, "/s/b")]),
    (b'/s/a "n1\n/s/b n1', [(1, "/s/a"), (2, "/s/b")]),
    (b"'/s/a b' n1", [(1, "'/s/a")]),
]
UNITS = [
    (b"[Unit]\nWhat=/s/no\n[Mount]\r\n  What = /s/a b.iso \r\nWhere=/mnt", [(4, "/s/a b.iso")]),
    (b"[Mount]\n#What=/s/no\n ;What=/s/no\nwhat=/s/no\n[Install]\nWhat=/s/no", []),
    (b"[Mount]\nWhat=/s/a\\\n# between\nb.iso\n", [(2, "/s/a b.iso")]),
    (b"[Mount]\n# old \\\nWhat=/s/a\\\\\nWhat=/s/b\\", [(3, "/s/a\\\\"), (4, "/s/b")]),
    (b"[Mount]\nType=ext4,\\\nWhat=/s/no", []),
    (b'[Mount]\nWhat=/s/"a"\\040b=c # d', [(2, '/s/"a"\\040b=c # d')]),
    (b"[Mount]\nWhat=%S/100%%m.iso%", [(2, "/var/lib/100%m.iso%")]),
    (b"[Mount]\nWhat=/s/iso/of-%H/a.iso", [(2, "/s/iso")]),
]


@pytest.mark.parametrize(
    ("parse", "content", "expected"),
    [
        *((iter_fstab_sources, *case) for case in FSTAB),
        *((iter_exports, *case) for case in EXPORTS),
        *((iter_unit_sources, *case) for case in UNITS),
    ],
)
def test_the_syntax(parse, content, expected) -> None:
    assert list(parse(content)) == expected


@given(st.binary(min_size=1).map(lambda name: b"/" + name.replace(b"\0", b"0")), st.integers(0, 3))
def test_any_path_can_be_written_with_octal_escapes(path: bytes, comments: int) -> None:
    escaped = re.sub(rb'[\s"\\]', lambda found: b"\\%03o" % found[0][0], path)
    content = b"# a\n" * comments + escaped + b" /mnt none bind\n"
    assert list(iter_fstab_sources(content)) == list(iter_exports(content)) == [(comments + 1, os.fsdecode(path))]


def test_libmount_finds_the_same_sources(tmp_path) -> None:
    content = b"\n".join(content for content, _ in FSTAB if b"\\\n" not in content and b'"' not in content)
    (tmp_path / "fstab").write_bytes(content)
    argv = ["findmnt", "--fstab", "--tab-file", tmp_path / "fstab", "--raw", "--noheadings", "--output", "SOURCE"]
    raw = subprocess.run(argv, capture_output=True, check=True).stdout.splitlines()
    sources = [re.sub(rb"\\x(..)", lambda found: bytes([int(found[1], 16)]), source) for source in raw]
    assert [path for _, path in iter_fstab_sources(content)] == list(map(os.fsdecode, sources))
