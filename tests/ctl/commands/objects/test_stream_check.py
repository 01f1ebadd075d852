"""A pipe that ends within compressed data is noticed, and no whole file is taken for one."""

import bz2
import gzip
import lzma
import random
import subprocess
import sys
import tracemalloc
import zlib

import pytest

from agent.ctl.commands.objects.upload.stream_check import EXPANSION_WINDOW, MAX_EXPANSION, StreamCheck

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
def test_what_is_not_compressed_is_not_judged(name: str) -> None:
    member = PACK[name](DATA)
    for content in (
        member + bytes(1001),
        member + DATA,
        member + MAGIC["xz" if name == "gzip" else "gzip"][:2],
        member + b"signature" + member[:50],
        member + cpio_entry(b"a", DATA)[:50],
        cpio_entry(b"a", member)[:-50],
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
    assert find_cut(most + bytes(EXPANSION_WINDOW) + frame + cut, 5000) == "zstd"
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
