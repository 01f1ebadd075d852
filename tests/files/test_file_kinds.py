"""`detect_kind` on made-up headers. `tests/files/test_file_kinds_of_real_images.py` has real images."""

import struct

import pytest
from hypothesis import given
from hypothesis import strategies as st

from agent.files.file_kinds import detect_kind, kernel_release

ISO = b"\0" * 32768 + b"\x01CD001\x01\0"
BZIMAGE = b"MZ" + b"\0" * 0x1FC + b"\x55\xaa" + b"\xeb\x6aHdrS" + b"\0" * 100


def _kind(content: bytes) -> str:
    return detect_kind(lambda offset, length: content[offset : offset + length])


def _elf(*, address: int, program: int = 2, order: str = "<", segment: int = 1) -> bytes:
    ident = b"\x7fELF\x02" + (b"\x01" if order == "<" else b"\x02") + b"\x01" + b"\0" * 9
    header = struct.pack(f"{order}HHIQQQIHHHHHH", program, 62, 1, address, 64, 0, 0, 64, 56, 2, 0, 0, 0)
    first = struct.pack(f"{order}IIQQQQQQ", 4, 0, 0, 0, 0, 0, 0, 0)
    second = struct.pack(f"{order}IIQQQQQQ", segment, 5, 0, address, address, 0, 0, 0)
    return ident + header + first + second


def _pe(*sections: bytes, missing: int = 0) -> bytes:
    """An EFI program whose header counts all of its sections but for the last `missing`."""
    count = len(sections) - missing
    header = struct.pack("<4sHHIIIHH", b"PE\0\0", 0x8664, count, 0, 0, 0, 0, 0)
    table = b"".join(name.ljust(40, b"\0") for name in sections)
    return b"MZ".ljust(0x3C, b"\0") + struct.pack("<I", 0x40) + header + table


def _mbr(*entries: tuple[int, int]) -> bytes:
    """A boot sector whose partitions have these status bytes and types."""
    table = b"".join(struct.pack("<B3xB11x", status, kind) for status, kind in entries)
    return b"\0" * 0x1BE + table.ljust(64, b"\0") + b"\x55\xaa"


@pytest.mark.parametrize(
    ("content", "kind"),
    [
        (ISO, "ISO 9660"),
        (b"hsqs....", "squashfs"),
        (b"sqsh....", "squashfs"),
        (b"070701....", "cpio"),
        (b"070702....", "cpio"),
        (b"070707....", "cpio"),
        (b"\xc7\x71....", "cpio"),
        (b"\x1f\x8b\x08....", "gzip"),
        (b"\xfd7zXZ\0....", "xz"),
        (b"\x28\xb5\x2f\xfd....", "zstd"),
        (b"\x50\x2a\x4d\x18\x04\0\0\0....\x28\xb5\x2f\xfd", "zstd"),
        (b"\x04\x22\x4d\x18....", "lz4"),
        (b"\x02\x21\x4c\x18....", "lz4"),
        (b"BZh91AY&SY....", "bzip2"),
        (b"\x5d\0\0\x80\0....", "lzma"),
        (b"\x89LZO\0\r\n\x1a\n....", "lzop"),
        (b"etc/hostname".ljust(257, b"\0") + b"ustar\x0000", "tar"),
        (b"QFI\xfb\0\0\0\x02....", "qcow2"),
        (b"QFI\xfb\0\0\0\x03....", "qcow2"),
        (b"XFSB....", "disk image"),
        (b"\0" * 0x438 + b"\x53\xef\x01\0", "disk image"),
        (_mbr((0x80, 0x83)), "disk image"),
        (_mbr((0, 0xEE)), "disk image"),
        (_mbr(), "other"),
        (_mbr((0x41, 0x83)), "other"),
        (_mbr((0x80, 0x83))[:-1], "other"),
        (_mbr((0x80, 0x83)).ljust(32768, b"\0") + ISO[32768:], "ISO 9660"),
        (_pe(b".text", b".linux", b".initrd"), "kernel"),
        (_pe(b".text", b".data"), "other"),
        (_pe(b".text", b".linux", missing=1), "other"),
        (_pe(b".text", b".linux")[:0x50], "other"),
        (b"PACK\0\0\0\x02\0\0\0\x03", "git pack"),
        (b"PACKAGES\n", "other"),
        (BZIMAGE, "kernel"),
        (b"MZ" + b"\0" * 600, "other"),
        (b"MZ\0\0zimg" + b"\0" * 50, "kernel"),
        (b"\0" * 0x38 + b"ARM\x64" + b"\0" * 10, "kernel"),
        (b"\0" * 0x38 + b"RSC\x05" + b"\0" * 10, "kernel"),
        (b"\0" * 0x24 + b"\x18\x28\x6f\x01" + b"\0" * 20, "kernel"),
        (_elf(address=0xFFFFFFFF81000000), "kernel"),
        (_elf(address=0xC000000000000000, order=">"), "kernel"),
        (_elf(address=0xFFFF800080000000, program=3), "kernel"),
        (_elf(address=0x400000), "other"),
        (_elf(address=0xFFFFFFFF81000000, program=1), "other"),
        (_elf(address=0xFFFFFFFF81000000, segment=2), "other"),
        (_elf(address=0xFFFFFFFF81000000)[:70], "other"),
        (b"\x7fELF\x02", "other"),
        (b"", "other"),
        (b"hello", "other"),
    ],
)
def test_the_kind_comes_from_the_content(content: bytes, kind: str) -> None:
    assert _kind(content) == kind


@given(
    st.binary(max_size=700),
    st.sampled_from([b"", b"\x7fELF\x02\x01", b"\x7fELF\x02\x02", _pe()[:-18]]),
)
def test_any_bytes_have_a_kind(content: bytes, beginning: bytes) -> None:
    assert _kind(beginning + content)


@pytest.mark.parametrize(
    ("magic", "offset", "text", "release"),
    [
        (b"HdrS", 0x100, b"5.14.0-427.el9.x86_64+debug (mockbuild@host) #1 SMP\0", "5.14.0-427.el9.x86_64+debug"),
        (b"HdrS", 0x100, b"6.12.0\0", "6.12.0"),
        (b"HdrS", 0x100, b"6.1\x1b[2J (root@host)\0", None),
        (b"HdrS", 0x100, b"6" * 100, None),
        (b"HdrS", 0xFFFF, b"6.12.0\0", None),
        (b"HdrS", 0, b"6.12.0\0", None),
        (b"none", 0x100, b"6.12.0\0", None),
    ],
)
def test_only_a_well_formed_release_is_read_from_a_kernel(magic, offset, text, release):
    content = (bytes(0x202) + magic + bytes(8) + offset.to_bytes(2, "little")).ljust(0x300, b"\0") + text
    assert kernel_release(lambda start, length: content[start : start + length]) == release
