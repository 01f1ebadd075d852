"""The cost of a text is bounded, whatever its shape, and its references are still found."""

import asyncio
import base64
import gzip
import io
import json
import random
import tarfile
from collections.abc import Sequence
from typing import override

import pytest

from agent.files.paths import add_aliases
from agent.files.references.texts.reader import (
    MAX_FILE_SIZE,
    MAX_SCRIPT_SIZE,
    MAX_SMALL_TREES_SIZE,
    MAX_TOTAL_SIZE,
    MAX_WORDS,
    Quota,
    TextCache,
    TextReader,
    Unread,
)
from agent.files.references.walk import MAX_UNSCANNED_WORDS
from agent.files.references.words.lines import MAX_WORD_LENGTH, PIECE_LENGTH, iter_decoded_lines, iter_written_lines
from agent.files.references.words.readings import MAX_DECODED_SIZE, undo_escapes
from agent.files.references.words.scanner import (
    MAX_FIELD_WORDS,
    MAX_NUMBERED_LINES,
    Scan,
    TextScanner,
    TextTooLarge,
    Word,
    scan_field,
)
from agent.records.record import Kind, Record
from tests.files.small_store import BINARY, URL, make_site
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles

pytestmark = pytest.mark.release

SCRIPT = f"#!/bin/sh\ncurl -O {URL}/root.img\nexit\n".encode()


class CountedFiles(MemoryFiles):
    """It notes each file that is read, and waits while `may_read` is not set."""

    def __init__(self) -> None:
        super().__init__()
        self.read: list[str] = []
        self.is_reading = asyncio.Event()
        self.may_read = asyncio.Event()
        self.may_read.set()

    @override
    async def read_texts(self, paths: Sequence[str], limit: int) -> dict[str, str]:
        self.read += paths
        self.is_reading.set()
        await self.may_read.wait()
        return await super().read_texts(paths, limit)


def words_of(text: str) -> list[Word]:
    return [word for line in TextScanner().scan(text, MAX_WORDS).lines for word in line]


def pack(text: str) -> str:
    return base64.b64encode(gzip.compress(text.encode(), 9, mtime=0)).decode()


async def unread(setup: FilesSetup) -> dict[str, str]:
    return {text.filename: text.problem for text in (await setup.service.find_unused()).meta.get("unread", ())}


@pytest.mark.parametrize("unit", ["a-", '"', "\\", "%", "$a", "http://m/1\\n", "a\\\n", "a, "])
def test_no_line_is_longer_than_a_piece(unit: str) -> None:
    text = unit * (4 * PIECE_LENGTH)
    encoded = base64.b64encode(f"some text {text}".encode()).decode()
    for lines in (iter_written_lines(text), iter_decoded_lines(encoded)):
        assert max(len(line) for _, line in lines) <= PIECE_LENGTH + len("# ")


@pytest.mark.parametrize("filler", ["x ", "x,", "x:"])
@pytest.mark.parametrize(
    ("written", "path"),
    [
        (f"{URL}/root.img", "/store/root.img"),
        (f'"{URL}/Rocky 9 DVD.iso"', "/store/Rocky 9 DVD.iso"),
        (r"\/store\/gpu\u002d{8,9}.img", "/store/gpu-*.img"),
        ("/long.d" * 580, "/long.d" * 580),
    ],
    ids=["URL", "spaces", "escapes", "longest"],
)
def test_a_reference_across_a_cut_is_found(filler: str, written: str, path: str) -> None:
    for cut in (PIECE_LENGTH, PIECE_LENGTH - MAX_WORD_LENGTH):
        before = filler * ((cut - len(written) * 3 // 4) // 2)
        assert path in {word.text for word in words_of(f"{before} {written} {filler * MAX_WORD_LENGTH}")}


def test_a_cut_makes_up_no_url() -> None:
    urls = {f"/store/images/node-{number}.img" for number in range(2000)}
    words = words_of(json.dumps([f"http://head1{path}" for path in sorted(urls)], separators=(",", ":")))
    assert {word.text for word in words if "/" in word.text} == urls


def test_a_url_with_something_appended_is_not_whole() -> None:
    words = words_of(f'{URL}/a"$x" {URL}/b; {URL}/c"')
    assert [word.text for word in words if word.is_whole_url] == ["/store/b", "/store/c"]


def test_a_comment_goes_on_after_a_cut() -> None:
    words = words_of(f"a.img # {'x ' * PIECE_LENGTH} b.img")
    assert [word.text for word in words if word.may_be_certain] == ["a.img"]


def test_base64_across_a_cut_is_decoded() -> None:
    encoded = base64.b64encode(b"initrd root.img").decode()
    for shift in (-1, 0, 5, MAX_WORD_LENGTH - 5):
        assert list(iter_decoded_lines(" " * (PIECE_LENGTH + shift) + encoded)) == [(1, "# initrd root.img")]


def test_a_few_escapes_do_not_multiply_a_long_line() -> None:
    line = ",".join([*map(str, range(4000)), r"a+b \u00e9 %25 &amp; =41"])
    assert sum(map(len, undo_escapes(line))) < 1.1 * len(line)


def test_a_long_table_keeps_each_word_once() -> None:
    rows = [f"{number % 200},{number // 200},ok" for number in range(2 * MAX_NUMBERED_LINES)]
    scan = TextScanner().scan("\n".join([*rows, "last.img"]), MAX_WORDS)
    assert len(scan.lines) == MAX_NUMBERED_LINES + 1
    assert [word.text for word in scan.lines[-1]] == ["last.img"]
    assert scan.numbers[-1] == len(rows) + 1


@pytest.mark.parametrize("separator", [" ", "\n"])
def test_the_scan_ends_at_the_limit_of_words(separator: str) -> None:
    with pytest.raises(TextTooLarge):
        TextScanner().scan(separator.join(map(str, range(101))), 100)


def test_the_scan_ends_at_the_limit_of_text_in_base64() -> None:
    line = b"kernel xx".ljust(PIECE_LENGTH // 2) + b"\n"
    packed = gzip.compress(line * 100, compresslevel=1, mtime=0)
    block = base64.encodebytes(packed.ljust(len(line) * 100 // 16, b"\0")).decode()  # It may expand only 20-fold.
    with pytest.raises(TextTooLarge):
        TextScanner().scan(f"{block}#\n" * (MAX_DECODED_SIZE // (len(line) * 100) + 1), MAX_WORDS)


async def test_a_text_is_not_scanned_after_others_in_its_batch_have_used_up_the_budget() -> None:
    store = MemoryFiles()
    store.put("large", b"root.img".ljust(MAX_SCRIPT_SIZE))
    store.put("small", b"a.img")
    store.put("last", b"b.img")
    links = [f"link{number}" for number in range(MAX_SMALL_TREES_SIZE // MAX_SCRIPT_SIZE)]
    for link in links:
        store.link("large", link)
    cache = TextCache()
    reader = TextReader(store, cache)
    for link in links[1:]:
        await reader.read([link], Quota.WEAK)
    contents = await reader.read([links[0], "small", "last"], Quota.WEAK)
    assert contents["last"] is Unread.OVER_LIMIT
    assert store.files["last"].inode not in cache.known


async def test_each_of_very_many_patterns_counts() -> None:
    files = [f"n{number}-a.img" for number in range(0, 16_000, 100)]
    setup = make_site(" ".join(f"n{number}-$x.img" for number in range(16_000)), *files, "old.iso")
    assert await setup.unused() == ["old.iso"]


async def test_a_text_over_a_limit_by_itself_is_read_once_and_hides_no_other() -> None:
    bomb = pack(("x" * 999 + "\n") * (MAX_DECODED_SIZE // 900))
    store = CountedFiles()
    store.put("texts/bomb", f"{bomb}{'A' * 2 * MAX_SCRIPT_SIZE}".encode())
    store.put("texts/other", b"root.img".ljust(MAX_SCRIPT_SIZE + 1))
    store.put("root.img", BINARY)
    setup = FilesSetup(store, SetReferences({"/texts/"}))
    for _ in range(2):
        assert await unread(setup) == {"texts/bomb": "over-limit"}
    assert await setup.unused() == []
    assert store.read.count("texts/bomb") == 1


async def test_a_large_text_is_scanned_once_although_its_readers_give_up() -> None:
    store = CountedFiles()
    store.put("large", b"root.img".ljust(MAX_SCRIPT_SIZE + 1))
    store.may_read.clear()
    cache = TextCache()
    first = asyncio.create_task(TextReader(store, cache).read(["large"], Quota.GUESS))
    await store.is_reading.wait()
    first.cancel()
    second = asyncio.create_task(TextReader(store, cache).read(["large"], Quota.GUESS))
    store.may_read.set()
    await second
    assert store.read == ["large"]


async def test_the_status_does_not_follow_a_text_with_very_many_words() -> None:
    setup = make_site(" ".join(map(str, range(MAX_UNSCANNED_WORDS + 1))))
    walk, _ = await setup.all_references.walk_booted()
    assert not walk.is_complete


def make_tar() -> bytes:
    content = b"old.iso\n" * 1000
    member = tarfile.TarInfo("README")
    member.size = len(content)
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        archive.addfile(member, io.BytesIO(content))
    return buffer.getvalue()


@pytest.mark.parametrize("size", [0, MAX_SCRIPT_SIZE, MAX_FILE_SIZE])
@pytest.mark.parametrize("archive", [random.Random(1).randbytes(4096), make_tar()], ids=["compressed", "tar"])
async def test_a_script_ends_where_its_archive_begins(archive: bytes, size: int) -> None:
    setup = make_site("", "root.img", "old.iso", path="driver.run")
    setup.store.put("driver.run", SCRIPT.replace(b"\n", b"\n" * 9000, 1) + archive + b"\nold.iso\n".rjust(size))
    assert await unread(setup) == {}
    assert await setup.unused() == ["old.iso"]


async def test_archives_do_not_count_for_the_limit_of_all_texts() -> None:
    setup = make_site(f"{URL}/drivers/", "root.img")
    setup.store.put("drivers/0.run", SCRIPT + random.Random(1).randbytes(4096).ljust(MAX_FILE_SIZE // 2))
    for number in range(2 * MAX_TOTAL_SIZE // MAX_FILE_SIZE + 1):
        setup.store.link("drivers/0.run", f"drivers/{number + 1}.run")
    assert await unread(setup) == {}


async def test_a_script_without_an_archive_can_be_too_large() -> None:
    setup = make_site("#!/bin/sh\n".ljust(MAX_FILE_SIZE + 1))
    assert await unread(setup) == {"ks/node.ks": "too-large"}


async def test_a_script_that_is_too_long_for_one_budget_is_read_with_a_larger_one() -> None:
    store = MemoryFiles()
    store.put("driver.run", SCRIPT.ljust(MAX_SCRIPT_SIZE + 1) + make_tar().ljust(MAX_FILE_SIZE))
    reader = TextReader(store, TextCache())
    assert await reader.read(["driver.run"], Quota.WEAK) == {"driver.run": Unread.OVER_LIMIT}
    assert isinstance((await reader.read(["driver.run"], Quota.GUESS))["driver.run"], Scan)


async def test_a_large_script_that_is_replaced_after_its_first_bytes_were_read_counts_as_binary() -> None:
    class ReplacedFiles(MemoryFiles):
        @override
        async def read_texts(self, paths: Sequence[str], limit: int) -> dict[str, str]:
            texts = await super().read_texts(paths, limit)
            self.put("driver.run", BINARY)
            return texts

    store = ReplacedFiles()
    store.put("driver.run", SCRIPT.ljust(MAX_SCRIPT_SIZE + 1))
    assert await TextReader(store, TextCache()).read(["driver.run"], Quota.WEAK) == {"driver.run": Unread.BINARY}


@pytest.mark.parametrize("between", ["\0", "\0" * 5000, "\0a\1b\n", "\0\x1b[0m" * 500], ids=len)
async def test_a_script_goes_on_after_a_nul(between: str) -> None:
    assert await make_site(f"#!/bin/sh\necho{between}\ncurl {URL}/root.img", "root.img").unused() == []


async def test_a_command_line_with_much_text_in_gzip_keeps_its_files() -> None:
    text = "kernel xx\n" + "\n".join(f'a+b.{number}\\x41"%2541.' for number in range(100)) + "\nroot.img"
    store = MemoryFiles()
    store.put("root.img", BINARY)
    store.put("old.iso", BINARY)
    boot = Record(Kind.BOOTCONFIG, "b" * 32, 1, {"cmdline": pack(text)}, "boot")
    assert await FilesSetup(store, SetReferences(others=[boot])).unused() == ["old.iso"]


def test_a_field_over_the_limit_of_words_keeps_what_is_written_in_it() -> None:
    text = "kernel xx\n" + "\n".join(f'a+b.{number}\\x41"%2541.' for number in range(4000))
    field = f"{pack(text)} initrd=root.img"
    words = {word for line in scan_field(field).lines for word in line}
    assert "root.img" in {word.text for word in words}
    assert 4 * len(field) < len(words) - MAX_FIELD_WORDS < 5 * len(field)


@pytest.mark.parametrize(
    ("links", "aliases"),
    [
        ({"d": ["d/ubuntu"]}, {"d/ubuntu/a/f"}),
        ({"": ["self"]}, {"self/d/a/f"}),
        ({"d": ["d/a/up", "d/b/up"]}, {"d/a/up/a/f", "d/b/up/a/f"}),
        ({"d": ["d/ubuntu", "latest"]}, {"d/ubuntu/a/f", "latest/a/f", "latest/ubuntu/a/f"}),
        ({"d": ["e/to-d"], "e": ["d/to-e"]}, {"e/to-d/a/f", "d/to-e/to-d/a/f"}),
    ],
)
def test_a_path_goes_round_a_loop_of_links_once(links: dict[str, list[str]], aliases: set[str]) -> None:
    assert sorted(add_aliases(["d/a/f"], links)) == sorted({"d/a/f", *aliases})
