"""For any input, the parsers of texts, paths and file headers return a result that can be used and stored."""

import base64
import gzip
import os
import struct

import msgspec
from hypothesis import strategies as st

from agent.files.disk.text_encodings import HEAD_SIZE, decode_text, detect_encoding
from agent.files.disk.trash_directory import original_path, path_in_trash
from agent.files.file_kinds import backing_file, declared_size, detect_kind
from agent.files.objects.filename_fields import possible_paths
from agent.files.objects.link_targets import iter_link_targets
from agent.files.objects.object_urls import parse_file_url
from agent.files.paths import add_aliases, escape_non_utf8, unescape_non_utf8
from agent.files.references.match.hosts import may_be_head
from agent.files.references.match.keep_patterns import KeepPatterns
from agent.files.references.match.layout import Layout
from agent.files.references.match.matcher import Matcher
from agent.files.references.match.named_path import match_filename
from agent.files.references.match.store_index import StoreIndex
from agent.files.references.texts.memory import KnownText, TextTable
from agent.files.references.words.lines import MAX_WORD_LENGTH, PIECE_LENGTH, iter_written_lines
from agent.files.references.words.locations import scan_locations, scan_script_locations
from agent.files.references.words.scanner import Scan, TextScanner, scan_field, scan_names
from agent.records.file_references import extract_names, find_references, is_text
from tests.support.any_input import for_any

FRAGMENTS = [
    *"a1/.*\\%&#;:,=\"'`$@!?^+~|{}()[]<>-_ \t\r\n\0é\u0301\ufeff\ufffd\uff0f\u2026\udcfc",
    *(
        "http://",
        "h/",
        "[::1]",
        ":80",
        "nfs:",
        "/store/",
        "/api/v1/",
        "image/",
        "/content",
        "../",
        "//",
        ".img",
        "dir=",
    ),
    *("${", "$a", "$releasever-$basearch", ":-", "__A__", "%s", "cp $f $f.a", '" + "', "</a>", "\\\n", "=\r\n"),
    *("%00", "%2F", "%25", "%ED%A0%80", "%FC", "=00", "=FC", "\\x00", "\\xfc", "\\377", "\\ud800", "\\U", "FFFFFFFF"),
    *("&#0;", "&#xd800;", "&#99999999;", "&amp;", "QUJDREVGR0hJSktM"),
]
FILES = ["a", "a.img", "a1/a.img", "a1/a.img.sig", "a 1.img", "store/é", "\udcfc/1"]
LINKS = {"a1": ["a1/1", "h"], "": ["1"]}


def joined(fragments, max_size=30):
    return st.lists(st.sampled_from(fragments), max_size=max_size).map("".join)


def encode(text: str) -> bytes:
    return text.encode(errors="surrogateescape")


def pack(text: str, *, is_compressed: bool) -> str:
    content = encode(f"some text {text}")
    return base64.b64encode(gzip.compress(content, mtime=0) if is_compressed else content).decode()


PLAIN = joined(FRAGMENTS)
TEXTS = st.lists(PLAIN | st.text(max_size=5) | st.builds(pack, PLAIN, is_compressed=st.booleans()), max_size=3).map(
    " ".join
)
FIELDS = TEXTS.map(escape_non_utf8).filter(bool)
"""JSON has no surrogates."""
NAMES = joined(["a", "%", "%2F", "%25", "é", "\udcfc", "\\x80", "\n", ".nfs", "x" * 120], 6).filter(bool)
PATHS = st.lists(NAMES, min_size=1, max_size=4).map("/".join)


def use(scan: Scan) -> None:
    """Store the words, and match them against a store."""
    stored = msgspec.json.encode(TextTable.of([KnownText("a1/text", scan)]))
    assert msgspec.json.decode(stored, type=TextTable).unpack()[0].scan == scan
    index = StoreIndex(FILES, LINKS)
    matcher = Matcher(index, Layout(index), "store", {"h"})
    matcher.guess([matcher.match_paths("a1/text", scan)], {}, set())
    place = matcher.path_rule.place_of("a1/text")
    for line in scan.lines:
        for word in line:
            matcher.path_rule.list_possible_paths(word, place)
            may_be_head(word.host, {"h"})


@for_any(TEXTS)
def test_any_text_file(text: str) -> None:
    use(TextScanner().scan(text, 100_000))
    use(scan_locations(text))
    use(scan_script_locations(text))


@for_any(text=FIELDS, is_file=st.booleans(), is_free_text=st.booleans())
def test_any_field(text: str, *, is_file: bool, is_free_text: bool) -> None:
    use(scan_field(text, is_file=is_file, is_free_text=is_free_text))
    assert (paths := possible_paths(text))
    assert match_filename(text, paths, "store") in (None, *paths)
    parse_file_url(text)
    list(iter_link_targets({"cmdline": text}))


@for_any(text=FIELDS, is_file=st.booleans())
def test_any_names_of_the_index(text: str, *, is_file: bool) -> None:
    names = extract_names(text, is_file=is_file)
    assert all(map(is_text, names))
    use(scan_names(names))


@for_any(PLAIN.filter(bool), st.integers(0, 3 * PIECE_LENGTH), examples=30)
def test_any_part_of_a_long_line_is_whole_in_one_piece(unit: str, position: int) -> None:
    filler = f"-{unit}".replace("\n", " ") * (3 * PIECE_LENGTH // len(unit))
    line = f"{filler[:position]}\N{SNOWMAN}{filler[position : 3 * PIECE_LENGTH]}"
    part = line[position : position + MAX_WORD_LENGTH]
    assert any(part in piece for _, piece in iter_written_lines(line))


KEYS = st.sampled_from(["filename", "size", "urls", "a" * 32]) | FIELDS
VALUES = st.recursive(
    st.none() | st.booleans() | st.integers() | FIELDS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(KEYS, inner, max_size=3),
    max_leaves=5,
)


@for_any(st.dictionaries(KEYS, VALUES, max_size=3), examples=50)
def test_any_object(body: dict[str, object]) -> None:
    assert all(map(is_text, find_references(body)))


STARTS = [b"", b"#!", b"\xff\xfe", b"\xfe\xff", b"\xff\xfe\0\0", b"\0\0\xfe\xff", b"a\0" * 4, b"\0\0\0a" * 4]


@for_any(st.sampled_from(STARTS), st.lists(st.sampled_from([b"\0", b"\1" * 40, b"\0ustar", b"\0\xd8"]) | st.binary()))
def test_any_content(start: bytes, parts: list[bytes]) -> None:
    content = start + b"".join(parts)
    if encoding := detect_encoding(content[:HEAD_SIZE]):
        assert "\0" not in decode_text(content, encoding)


HEADERS = [
    b"",
    b"\x7fELF\x02\x01".ljust(16, b"\0") + struct.pack("<H14xQ14xHH6xI", 2, 64, 56, 9, 1),
    b"MZ".ljust(0x3C, b"\0") + struct.pack("<I", 64) + b"PE\0\0\0\0\xff\xff",
    b"QFI\xfb" + struct.pack(">IQI", 3, 20, 9),
    b"hsqs".ljust(28, b"\0") + b"\x04\0",
    bytes(16 * 2048) + b"\x01CD001",
]


@for_any(st.sampled_from(HEADERS), st.binary(max_size=200), st.dictionaries(st.integers(0, 99), st.integers(0, 255)))
def test_any_header(header: bytes, rest: bytes, damage: dict[int, int]) -> None:
    content = bytearray(header + rest)
    for position, byte in damage.items():
        content[position : position + 1] = [byte]

    def read(offset: int, length: int) -> bytes:
        return bytes(content[offset : offset + length])

    assert detect_kind(read)
    declared_size(read)
    assert "\0" not in (backing_file(read) or "")


KEEP_FRAGMENTS = [*"a1/.*?[]!^-{},; #\"'\\()é", "**/", "{1..3}", "{a,b}", "[z-a]", "[[:digit:]]", "/store/", "--", "&&"]


@for_any(st.lists(joined(KEEP_FRAGMENTS, 10).map(str.strip).filter(bool), min_size=1, max_size=2), examples=50)
def test_any_value_of_keep(keep: list[str]) -> None:
    patterns = KeepPatterns(keep, ["/store"])
    patterns.match(FILES)
    patterns.unmatched(FILES)


@for_any(PATHS)
def test_any_path(path: str) -> None:
    assert is_text(escape_non_utf8(path))
    os.fsencode(unescape_non_utf8(path))
    original_path(f"0001/{path}")
    assert original_path(path_in_trash("0001", path)) == path


SHORT_PATHS = st.lists(st.sampled_from("abc"), min_size=1, max_size=3).map("/".join)


@for_any(SHORT_PATHS, st.dictionaries(st.just("") | SHORT_PATHS, st.lists(SHORT_PATHS, max_size=3)))
def test_any_links(path: str, links: dict[str, list[str]]) -> None:
    aliases = add_aliases([path], links)
    assert aliases[0] == path
    assert len(set(aliases)) == len(aliases)
