"""A pipe that ends within compressed data or an archive is noticed, and no whole file is taken for one."""

import bz2
import gzip
import io
import itertools
import lzma
import random
import subprocess
import sys
import tarfile
import tracemalloc
import zlib

import pytest

from agent.ctl.commands.objects.upload.stream_check import MAX_EXPANSION, MAX_SECONDS, WINDOW, StreamCheck

zstd = pytest.importorskip("compression.zstd")

MIB = 2**20
DATA = random.Random(0).randbytes(200) + b"text " * 40
NOISE = random.Random(1).randbytes(MIB)
PACK = {"gzip": gzip.compress, "xz": lambda data: lzma.compress(data, preset=0), "bzip2": bz2.compress}
PACK["zstd"] = zstd.compress
MAGIC = {"gzip": b"\x1f\x8b\x08", "xz": b"\xfd7zXZ\0", "bzip2": b"BZh", "zstd": b"\x28\xb5\x2f\xfd"}
each_format = pytest.mark.parametrize("name", PACK)


def find_cut(content: bytes, block_size: int = MIB) -> str | None:
    check = StreamCheck()
    for start in range(0, len(content), block_size):
        check.feed(content[start : start + block_size])
    return check.unfinished_format


def skippable(payload: bytes) -> bytes:
    return b"\x5e\x2a\x4d\x18" + len(payload).to_bytes(4, "little") + payload


def cpio_entry(name: bytes, content: bytes) -> bytes:
    header = b"070701" + b"0" * 48 + b"%08X" % len(content) + b"0" * 32 + b"%08X" % (len(name) + 1) + b"0" * 8
    parts = (header + name + b"\0", content)
    return b"".join(part + bytes(-len(part) % 4) for part in parts)


@each_format
def test_each_end_but_that_of_a_stream_is_noticed(name: str) -> None:
    member = PACK[name](DATA)
    check = StreamCheck()
    unnoticed = []
    for length, byte in enumerate(member * 2, 1):
        check.feed(bytes([byte]))
        if check.unfinished_format != name:
            unnoticed.append(length)
    assert unnoticed == [*range(1, len(MAGIC[name])), len(member), 2 * len(member)]


@each_format
@pytest.mark.parametrize("block_size", [7, MIB])
def test_a_stream_is_followed_behind_whatever_an_archive_or_an_initramfs_has_first(name: str, block_size: int) -> None:
    member = PACK[name](DATA)
    microcode = cpio_entry(b"kernel/ucode", member[:41]) + cpio_entry(b"TRAILER!!!", b"") + bytes(300)
    for start in (b"", member * 3, member + bytes(512), gzip.compress(b""), skippable(b"size"), microcode):
        assert find_cut(start + member, block_size) is None, start
        assert find_cut(start + member[:-1], block_size) == name, start


@each_format
def test_a_stream_that_expands_to_many_blocks_is_followed_to_its_end(name: str) -> None:
    member = PACK[name](NOISE[:70000] + bytes(3 * MIB))
    assert find_cut(member * 2) is None
    assert find_cut(member + member[:-1]) == name


@each_format
def test_other_data_are_not_judged(name: str) -> None:
    member = PACK[name](DATA)
    for content in (
        member + bytes(1001),
        member + DATA,
        member + MAGIC["xz" if name == "gzip" else "gzip"][:2],
        member + b"signature" + member[:50],
        member + cpio_entry(b"a", DATA)[:50],
        b"070701" + DATA,
        MAGIC[name] + NOISE,
        MAGIC[name] + b"is how this text begins\n",
        bytes(512) + member[:50],
    ):
        assert find_cut(content) is None, content[:400]


def test_a_skippable_frame_belongs_to_zstd_unless_it_is_too_large_to_be_believed() -> None:
    frame = zstd.compress(DATA)
    assert find_cut(frame + skippable(DATA)) is None
    assert find_cut(frame + skippable(b"")) is None
    for length in (1, 6, 8, 100):
        assert find_cut(frame + skippable(DATA)[:length]) == "zstd", length
    assert find_cut(skippable(b"")[:4] + DATA) is None
    assert find_cut(skippable(NOISE * 2) + frame[:-1]) == "zstd"


def test_memory_does_not_grow_with_the_expansion() -> None:
    content = gzip.compress(bytes(16 * MIB), 1) + zstd.compress(bytes(32 * MIB))
    tracemalloc.start()
    try:
        assert find_cut(content[:-1]) == "zstd"
        assert tracemalloc.get_traced_memory()[1] < 8 * MIB
    finally:
        tracemalloc.stop()


def test_a_stream_that_needs_much_memory_is_not_judged() -> None:
    def zstd_with_window(log: int) -> bytes:
        return MAGIC["zstd"] + bytes([0, (log - 10) << 3])

    def xz_with_dictionary(log: int) -> bytes:
        header = bytes([2, 0, 0x21, 1, (log - 12) * 2, 0, 0, 0])
        return PACK["xz"](b"")[:12] + header + zlib.crc32(header).to_bytes(4, "little")

    assert [find_cut(zstd_with_window(log)) for log in (27, 29)] == ["zstd", None]
    assert [find_cut(xz_with_dictionary(log)) for log in (27, 29)] == ["xz", None]


@pytest.mark.release
def test_the_check_is_given_up_only_if_one_mebibyte_expands_too_far() -> None:
    frame = zstd.compress(bytes(64 * MIB))
    most = frame * (MAX_EXPANSION // (64 * MIB))
    cut = zstd.compress(DATA)[:10]
    assert find_cut(most + bytes(WINDOW) + frame + cut, 5000) == "zstd"
    assert find_cut(most + frame + cut, 5000) is None


@pytest.mark.release
def test_a_python_without_zstd_checks_the_other_formats() -> None:
    program = f"""
import sys
sys.modules["_zstd"] = None
from {StreamCheck.__module__} import StreamCheck
for start in {[MAGIC["zstd"], skippable(b"a") + MAGIC["zstd"], MAGIC["gzip"]]}:
    check = StreamCheck()
    check.feed(start)
    print(check.unfinished_format)
"""
    assert subprocess.check_output([sys.executable, "-c", program], text=True).split() == ["None", "None", "gzip"]


def make_tar(tar_format=tarfile.GNU_FORMAT, **pax_headers):
    """Return an archive, and the offsets at which its entries end."""
    buffer, ends = io.BytesIO(), []
    with tarfile.open(fileobj=buffer, mode="w", format=tar_format) as archive:
        for name, content in (("a", DATA), ("BZh", b""), ("n" * 120, NOISE[:1024]), ("07070", DATA)):
            entry = tarfile.TarInfo(name)
            entry.size, entry.pax_headers = len(content), pax_headers
            archive.addfile(entry, io.BytesIO(content))
            ends.append(buffer.tell())
    return buffer.getvalue(), ends


def make_cpio(entry=cpio_entry):
    entries = [entry(b"a", DATA), entry(b"empty", b""), entry(b"bc", DATA[:40]), entry(b"TRAILER!!!", b"")]
    return b"".join(entries), list(itertools.accumulate(map(len, entries)))


def old_cpio_entry(name, content):
    return b"070707" + b"0" * 53 + b"%06o%011o" % (len(name) + 1, len(content)) + name + b"\0" + content


def make_squashfs():
    return (b"hsqs".ljust(28, b"\0") + b"\4".ljust(12, b"\0") + (600).to_bytes(8, "little")).ljust(600, b"x"), [600]


ARCHIVES = {
    "gnu": ("tar", 512, *make_tar()),
    "pax": ("tar", 512, *make_tar(tarfile.PAX_FORMAT, comment="size=1")),
    "newc": ("cpio", 110, *make_cpio()),
    "odc": ("cpio", 76, *make_cpio(old_cpio_entry)),
    "squashfs": ("squashfs", 48, *make_squashfs()),
}


@pytest.mark.parametrize("kind", ARCHIVES)
def test_each_end_within_an_entry_is_noticed(kind):
    name, first_header, content, ends = ARCHIVES[kind]
    check = StreamCheck()
    unnoticed = []
    for length in range(1, ends[-1] + 1):
        check.feed(content[length - 1 : length])
        if check.unfinished_format != name and length >= first_header:
            unnoticed.append(length)
    in_padding = {end - count for end in ends for count in (1, 2, 3)} if kind == "newc" else set()
    assert [length for length in unnoticed if length not in in_padding] == ends


@each_format
@pytest.mark.parametrize("kind", ARCHIVES)
def test_an_archive_is_followed_through_the_members_of_a_compressor(name, kind):
    expected, _, content, ends = ARCHIVES[kind]
    first = PACK[name](content[:550])
    assert find_cut(first + PACK[name](content[550:])) is None
    assert find_cut(first + PACK[name](content[550 : ends[-1] - 20])) == expected


@pytest.mark.parametrize("kind", ARCHIVES)
def test_a_whole_archive_may_have_other_data_behind_it(kind):
    content = ARCHIVES[kind][2]
    for trailer in (b"", bytes(700), b"signature", NOISE[:5000], content):
        assert find_cut(content + trailer) is find_cut(gzip.compress(content + trailer)) is None, trailer[:20]


@pytest.mark.parametrize("record", ["size", "GNU.sparse.major"])
def test_a_pax_record_that_moves_the_next_header_ends_the_check(record):
    content, ends = make_tar(tarfile.PAX_FORMAT, **{record: "1"})
    assert find_cut(content[: ends[-1] - 600]) is None


@pytest.mark.parametrize(("kind", "size", "expected"), [(b"S", 900, None), (b"1", 900, None), (b"0", 2**34, "tar")])
def test_only_an_entry_whose_size_is_certain_is_judged(kind, size, expected):
    entry = tarfile.TarInfo("a")
    entry.type, entry.size = kind, size
    assert find_cut(entry.tobuf(tarfile.GNU_FORMAT) + DATA) == expected


@each_format
def test_streams_that_unpack_to_nothing_are_empty(name):
    def is_empty(content):
        check = StreamCheck()
        check.feed(content)
        return check.is_empty

    nothing = PACK[name](b"")
    assert all(map(is_empty, (nothing, nothing * 20 + bytes(9), skippable(b"size") + nothing)))
    assert not any(map(is_empty, (PACK[name](b"\0") + nothing, make_cpio()[0] + nothing, nothing + b"text", b"text")))


@pytest.mark.parametrize("pack", [bytes, gzip.compress])
@pytest.mark.parametrize("archiver", ["tar", "cpio"])
def test_an_archive_without_an_entry_is_empty(tmp_path, archiver, pack):
    def archive(*names):
        if archiver == "tar":
            return subprocess.check_output(["tar", "cf", "-", "-T", "-"], input=b"".join(names), cwd=tmp_path)
        return b"".join(cpio_entry(name, b"") for name in (*names, b"TRAILER!!!")).ljust(512, b"\0")

    def is_empty(*blocks):
        check = StreamCheck()
        for block in blocks:
            check.feed(block)
        return check.is_empty

    (tmp_path / "file").touch()
    nothing, something = archive(), archive(b"file")
    assert is_empty(pack(nothing))
    assert not is_empty(pack(something))
    assert not is_empty(pack(nothing), pack(b"more"))
    assert not is_empty(pack(nothing), pack(bytes(MIB))), "a disk may begin with zeros"


@pytest.mark.parametrize(("seconds", "expected"), [(0.01, "bzip2"), (MAX_SECONDS / 3, None)])
def test_a_slow_check_is_given_up_before_the_agent_ends_the_upload(seconds, expected):
    clock = itertools.count(step=seconds)
    check = StreamCheck(clock.__next__)
    check.feed(bz2.compress(bytes(2 * MIB))[:-1])
    assert check.unfinished_format == expected
    assert next(clock) < 2 * MAX_SECONDS


def test_the_wait_for_a_slow_pipe_does_not_end_the_check():
    now = 0
    check = StreamCheck(lambda: now)
    for byte in gzip.compress(DATA)[:-1]:
        now += MAX_SECONDS
        check.feed(bytes([byte]))
    assert check.unfinished_format == "gzip"
