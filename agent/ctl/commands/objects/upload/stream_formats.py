"""The formats in which the end of a part can be found. Pure."""

import bz2
import lzma
import re
import zlib
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import NamedTuple, Protocol, override
lazy from compression import zstd

from agent.files.file_kinds import declared_size

MAX_MEMORY = 2**28
"""Bytes that a decompressor may need. `xz -9` needs 65 MiB, and `zstd --long` 128 MiB."""

MAX_EMPTY_BYTES = 10240
EMPTY_ARCHIVE = re.compile(rb"\0{%d}|07070[0-9A-Fa-f]{71,105}TRAILER!!!\0{1,5120}" % MAX_EMPTY_BYTES)
"""What tar and cpio write if they find no file: one record of zeros, or only the last entry."""

_OUTPUT_BYTES = 2**18
_MAX_SKIPPABLE_BYTES = 2**20
"""A larger skippable frame is not judged: nothing else tells it from a file that only begins like one."""
_NEW_CPIO_HEADER = re.compile(rb"07070[12][0-9a-f]{48}(?P<size>[0-9a-f]{8})[0-9a-f]{32}(?P<name>[0-9a-f]{8})", re.I)
_OLD_CPIO_HEADER = re.compile(rb"070707[0-7]{53}(?P<name>[0-7]{6})(?P<size>[0-7]{11})")
_TAR_BLOCK = 512
_TAR_SIZE = re.compile(rb" *([0-7]+)[ \0]*")
_MAX_PAX_BYTES = 2**20
_PAX_LAYOUT = re.compile(rb"(?m)^\d+ (?:size=|GNU\.sparse\.)")
"""With such a record, the next header does not say where its entry ends."""

TakeOutput = Callable[[bytes], None]


class CannotFollow(Exception):
    """The data is of another format, is invalid, or costs too much."""


class Member(ABC):
    """A part of a file whose end can be found: a compressed stream, or an entry of an archive."""

    is_judged = True
    """False if it may be other data that only begin like it."""
    needs_successor = False
    """It only describes the next entry."""

    @abstractmethod
    def consume(self, data: bytes, take_output: TakeOutput) -> bytes | None:
        """Take the next bytes. Return those behind the member's end, or None if it goes on. Raises CannotFollow."""


class _SizedMember(Member):
    """A member whose header has its size."""

    def __init__(self, size: int, *, is_judged: bool = True, needs_successor: bool = False) -> None:
        self._remaining = size
        self.is_judged = is_judged
        self.needs_successor = needs_successor

    @override
    def consume(self, data: bytes, take_output: TakeOutput) -> bytes | None:
        if len(data) >= self._remaining:
            return data[self._remaining :]
        self._remaining -= len(data)
        return None


class _PaxHeader(_SizedMember):
    """An extended header of a tar archive."""

    _content = b""

    @override
    def consume(self, data: bytes, take_output: TakeOutput) -> bytes | None:
        self._content += data[: self._remaining]
        rest = super().consume(data, take_output)
        if rest is not None and _PAX_LAYOUT.search(self._content[_TAR_BLOCK:]):
            raise CannotFollow
        return rest


class _Decompressor(Protocol):
    """What the decompressors of the standard library have in common."""

    @property
    def eof(self) -> bool: ...

    @property
    def unused_data(self) -> bytes: ...

    def decompress(self, data: bytes, /, max_length: int) -> bytes: ...


class _CompressedMember(Member):
    """A gzip member, an xz or bzip2 stream, or a zstd frame. `error` is what its decompressor raises."""

    def __init__(self, decompressor: _Decompressor, error: type[Exception]) -> None:
        self._decompressor = decompressor
        self._error = error

    @override
    def consume(self, data: bytes, take_output: TakeOutput) -> bytes | None:
        decompressor = self._decompressor
        while True:
            try:
                output = decompressor.decompress(data, _OUTPUT_BYTES)
            except self._error as err:
                raise CannotFollow from err
            take_output(output)
            if decompressor.eof:
                return decompressor.unused_data
            # zlib hands back the input that it has not used, and the others keep it.
            data = getattr(decompressor, "unconsumed_tail", b"")
            if not data and len(output) < _OUTPUT_BYTES and getattr(decompressor, "needs_input", True):
                return None


def _open_gzip(_: bytes) -> Member:
    return _CompressedMember(zlib.decompressobj(wbits=16 + zlib.MAX_WBITS), zlib.error)


def _open_xz(_: bytes) -> Member:
    return _CompressedMember(lzma.LZMADecompressor(lzma.FORMAT_XZ, MAX_MEMORY), lzma.LZMAError)


def _open_bzip2(_: bytes) -> Member:
    return _CompressedMember(bz2.BZ2Decompressor(), OSError)


def _open_zstd(_: bytes) -> Member:
    options: dict[int, int] = {zstd.DecompressionParameter.window_log_max: MAX_MEMORY.bit_length() - 1}
    return _CompressedMember(zstd.ZstdDecompressor(options=options), zstd.ZstdError)


def _open_skippable_frame(header: bytes) -> Member:
    """RFC 8878, 3.1.2."""
    size = int.from_bytes(header[4:], "little")
    return _SizedMember(len(header) + size, is_judged=size <= _MAX_SKIPPABLE_BYTES)


def _open_new_cpio_entry(header: bytes) -> Member:
    """Linux's driver-api/early-userspace/buffer-format.rst. The content begins at a multiple of four bytes."""
    fields = _NEW_CPIO_HEADER.match(header)
    if fields is None:
        raise CannotFollow
    start = len(header) + int(fields["name"], 16)
    size = int(fields["size"], 16)
    return _SizedMember(start + (-start % 4 + size if size else 0))


def _open_old_cpio_entry(header: bytes) -> Member:
    """The portable format of cpio(5), as from `cpio -H odc`."""
    fields = _OLD_CPIO_HEADER.match(header)
    if fields is None:
        raise CannotFollow
    return _SizedMember(len(header) + int(fields["name"], 8) + int(fields["size"], 8))


def _open_tar_entry(header: bytes) -> Member:
    """tar(5). The zeros that end an archive are no entry, so nothing behind them is judged."""
    size_field, kind = header[124:136], header[156:157]
    if header[257:262] != b"ustar" or kind == b"S":  # The map of a sparse file may have blocks beyond its size.
        raise CannotFollow
    if size_field[0] == 0x80:  # GNU's form for 8 GiB and more.
        size = int.from_bytes(size_field[1:])
    elif octal := _TAR_SIZE.fullmatch(size_field):
        size = int(octal[1], 8)
    else:
        raise CannotFollow
    is_pax = kind in b"xg"
    # Programs disagree on whether a link, a device or a directory with a size has data.
    if (size and kind in b"123456") or (is_pax and size > _MAX_PAX_BYTES):
        raise CannotFollow
    member = _PaxHeader if is_pax else _SizedMember
    return member(_TAR_BLOCK + size + -size % _TAR_BLOCK, needs_successor=kind in b"xLK")


def _open_squashfs(header: bytes) -> Member:
    size = declared_size(lambda offset, length: header[offset : offset + length])
    if size is None or size < len(header):
        raise CannotFollow
    return _SizedMember(size)


class Format(NamedTuple):
    """A kind of member. `open` gets its first `header_bytes`, and raises CannotFollow or ImportError."""

    name: str
    magic: bytes
    header_bytes: int
    open: Callable[[bytes], Member]


COMPRESSIONS = (
    Format("gzip", b"\x1f\x8b\x08", 3, _open_gzip),
    Format("xz", b"\xfd7zXZ\0", 6, _open_xz),
    Format("bzip2", b"BZh", 3, _open_bzip2),
    Format("zstd", b"\x28\xb5\x2f\xfd", 4, _open_zstd),
    *(Format("zstd", bytes([first]) + b"\x2a\x4d\x18", 8, _open_skippable_frame) for first in range(0x50, 0x60)),
)
TAR = Format("tar", b"", _TAR_BLOCK, _open_tar_entry)
ARCHIVES = (
    Format("cpio", b"070707", 76, _open_old_cpio_entry),
    Format("cpio", b"07070", 110, _open_new_cpio_entry),
    Format("squashfs", b"hsqs", 48, _open_squashfs),
    TAR,  # It comes last, because it can begin with any bytes.
)
