"""Detects the kind of a file by its magic numbers."""

import os
import re
import struct
from collections.abc import Callable

ReadAt = Callable[[int, int], bytes]
"""Takes an offset and a length, and returns at most so many bytes."""

OTHER_KIND = "other"
COMPRESSED_KINDS = ("gzip", "xz", "zstd", "lz4", "bzip2", "lzma", "lzop")
BACKING_KINDS = ("qcow2", "disk image")
"""The kinds of files on which a qcow2 image can be based."""

_MAGIC = (
    (0, b"hsqs", "squashfs"),
    (0, b"sqsh", "squashfs"),  # big-endian
    (0, b"070701", "cpio"),
    (0, b"070702", "cpio"),
    (0, b"070707", "cpio"),
    (0, b"\xc7\x71", "cpio"),  # the old binary format, little-endian
    (257, b"ustar", "tar"),
    (0, b"\x1f\x8b\x08", "gzip"),
    (0, b"\xfd7zXZ\0", "xz"),
    (0, b"\x28\xb5\x2f\xfd", "zstd"),
    (1, b"\x2a\x4d\x18", "zstd"),  # a skippable frame: its first byte is any of 0x50 to 0x5F
    (0, b"\x04\x22\x4d\x18", "lz4"),
    (0, b"\x02\x21\x4c\x18", "lz4"),  # the legacy format, which Linux reads
    (4, b"1AY&SY", "bzip2"),
    (0, b"\x5d\0\0", "lzma"),
    (0, b"\x89LZO\0\r\n\x1a\n", "lzop"),
    (0, b"PACK\0\0\0\x02", "git pack"),
    (0, b"PACK\0\0\0\x03", "git pack"),
    (0x202, b"HdrS", "kernel"),  # x86 bzImage
    (0x38, b"ARM\x64", "kernel"),  # arm64 Image
    (0x38, b"RSC\x05", "kernel"),  # RISC-V Image
    (0x24, b"\x18\x28\x6f\x01", "kernel"),  # arm zImage
    (0, b"MZ\0\0zimg", "kernel"),  # a compressed EFI image (CONFIG_EFI_ZBOOT)
    (0, b"QFI\xfb\0\0\0\x02", "qcow2"),
    (0, b"QFI\xfb\0\0\0\x03", "qcow2"),
    (0, b"XFSB", "disk image"),
    (0x438, b"\x53\xef\x01\0", "disk image"),  # ext2, ext3 or ext4, cleanly unmounted
)
"""Offset, bytes and kind. The bytes are in the first `_HEAD_SIZE` bytes of the file."""
_MAGIC_PATTERN = re.compile(b"|".join(b"(.{%d}%b)" % (at, re.escape(magic)) for at, magic, _ in _MAGIC), re.DOTALL)
"""Has a group for each row of `_MAGIC`. A search tries it on each unused file."""
_HEAD_SIZE = 4096
_ISO_DESCRIPTOR_OFFSET = 16 * 2048
_ISO_DESCRIPTORS = 8
DECLARED_SIZE_BYTES = _ISO_DESCRIPTOR_OFFSET + _ISO_DESCRIPTORS * 2048
"""So much of the beginning of a file is enough for `declared_size`."""
_QCOW2_MAX_HEADER, _QCOW2_MAX_PATH = 2**21, 1023
_ET_EXEC, _ET_DYN, _PT_LOAD = 2, 3, 1
_KERNEL_SPACE = 1 << 63
"""The start of the upper half of a 64-bit address space, in which kernels run."""


def detect_kind(read: ReadAt) -> str:
    """Return the kind of the file that `read` reads from, or `other`."""
    # An ISO image that also boots from a disk has a partition table. Check for ISO 9660 first
    # (ECMA-119, 8.1).
    if read(_ISO_DESCRIPTOR_OFFSET, 6)[1:] == b"CD001":
        return "ISO 9660"
    head = read(0, _HEAD_SIZE)
    if (match := _MAGIC_PATTERN.match(head)) and match.lastindex:
        return _MAGIC[match.lastindex - 1][2]
    if _is_unified_kernel_image(head) or _is_vmlinux(head):
        return "kernel"
    return "disk image" if _has_partition(head) else OTHER_KIND


def declared_size(read: ReadAt) -> int | None:
    """Return the bytes that a squashfs 4, an ISO 9660 or a bzImage has by its own header. None for any other file."""
    for number in range(_ISO_DESCRIPTORS):
        descriptor = read(_ISO_DESCRIPTOR_OFFSET + number * 2048, 132)
        if descriptor.startswith(b"\x01CD001") and len(descriptor) == 132:  # The primary one (ECMA-119, 8.4).
            return int.from_bytes(descriptor[80:84], "little") * int.from_bytes(descriptor[128:130], "little")
    block = read(0, 48)
    if block.startswith(b"hsqs") and block[28:30] == b"\x04\0":
        return int.from_bytes(block[40:], "little")
    return _read_bzimage_size(read)


def _read_bzimage_size(read: ReadAt) -> int | None:
    """Linux's arch/x86/boot.rst. Before protocol 2.04, `syssize` has two bytes, and cannot be trusted."""
    setup_sects, syssize, magic, protocol = struct.unpack("<B2xI10x4sH", read(0x1F1, 23).ljust(23, b"\0"))
    if magic != b"HdrS" or protocol < 0x204 or not syssize:
        return None
    return int(((setup_sects or 4) + 1) * 512 + syssize * 16)


def backing_file(read: ReadAt) -> str | None:
    """Return the path of the backing file if this is a qcow2 image that has one (QEMU's docs/interop/qcow2)."""
    magic, _version, offset, length = struct.unpack(">4sIQI", read(0, 20).ljust(20, b"\0"))
    if magic != b"QFI\xfb" or not 0 < offset < _QCOW2_MAX_HEADER or length > _QCOW2_MAX_PATH:
        return None
    return os.fsdecode(read(offset, length).partition(b"\0")[0]) or None


def kernel_release(read: ReadAt) -> str | None:
    """Return what `uname -r` prints with an x86 bzImage (Linux's arch/x86/boot.rst). None for any other file."""
    if read(0x202, 4) != b"HdrS":
        return None
    offset = int.from_bytes(read(0x20E, 2), "little")  # Without a release it is 0, where a jump instruction is.
    release = re.match(rb"([0-9][\w.+~^-]{0,63})[ \0]", read(0x200 + offset, 65))
    return release[1].decode() if release else None


def _is_unified_kernel_image(head: bytes) -> bool:
    """Return whether this is an EFI program (PE) with a kernel in its section `.linux` (UAPI.5)."""
    header = head[int.from_bytes(head[0x3C:0x40], "little") :]
    if not head.startswith(b"MZ") or not header.startswith(b"PE\0\0"):
        return False
    table = 24 + int.from_bytes(header[20:22], "little")
    end = min(table + 40 * int.from_bytes(header[6:8], "little"), len(header))
    return any(header.startswith(b".linux\0\0", entry) for entry in range(table, end, 40))


def _is_vmlinux(head: bytes) -> bool:
    """Return whether this is a 64-bit ELF program whose first loaded segment is in kernel space."""
    if head[:5] != b"\x7fELF\x02" or len(head) < 64:
        return False
    order = "<" if head[5] == 1 else ">"
    (program,) = struct.unpack_from(f"{order}H", head, 16)
    (table,) = struct.unpack_from(f"{order}Q", head, 32)
    size, count = struct.unpack_from(f"{order}HH", head, 54)
    if program not in (_ET_EXEC, _ET_DYN) or size < 24:
        return False
    for entry in range(table, min(table + size * count, len(head) - 24), size):
        (segment,) = struct.unpack_from(f"{order}I", head, entry)
        if segment == _PT_LOAD:
            (address,) = struct.unpack_from(f"{order}Q", head, entry + 16)
            return bool(address >= _KERNEL_SPACE)
    return False


def _has_partition(head: bytes) -> bool:
    """Return whether this is a disk with a partition in its MBR. A disk with a GPT has such an MBR, too."""
    active, types = head[0x1BE:0x1FE:16], head[0x1C2:0x1FE:16]
    return head[0x1FE:0x200] == b"\x55\xaa" and set(active) <= {0, 0x80} and any(types)
