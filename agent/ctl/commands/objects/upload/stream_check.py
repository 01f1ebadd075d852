"""Notices that a pipe has ended within compressed data, by decompressing it and dropping the result. Pure.

A file is a series of members, which zeros may separate: pbzip2 and pzstd write many, and an initramfs may begin with
a plain cpio archive. The check ends at the first bytes that it cannot follow, and then judges nothing.
"""

import bz2
import lzma
import re
import zlib
from abc import ABC, abstractmethod
from collections.abc import Callable
from typing import NamedTuple, Protocol, override

EXPANSION_WINDOW = 2**20
MAX_EXPANSION = 2**31
"""Bytes to which one window may expand. The empty part of a disk would stall the upload until the agent ends it."""
MAX_MEMORY = 2**28
"""Bytes that a decompressor may need. `xz -9` needs 65 MiB, and `zstd --long` 128 MiB."""

_INPUT_BYTES = 2**16
"""The most input of one step. Each member copies what is left of it."""
_OUTPUT_BYTES = 2**18
_MAX_SKIPPABLE_BYTES = 2**20
"""A larger skippable frame is not judged: nothing else tells it from a file that only begins like one."""
_CPIO_HEADER_BYTES = 110
_CPIO_HEADER = re.compile(rb"07070[12][0-9a-f]{48}(?P<size>[0-9a-f]{8})[0-9a-f]{32}(?P<name>[0-9a-f]{8})", re.I)


class _CannotFollow(Exception):
    """The data is of another format, is invalid, or costs too much."""


class _Member(ABC):
    """A part of a file whose end can be found."""

    is_compressed = True

    @abstractmethod
    def consume(self, data: bytes, count_output: Callable[[int], None]) -> bytes | None:
        """Take the next bytes. Return those behind the member's end, or None if it goes on. Raises _CannotFollow."""


class _SizedMember(_Member):
    """A member whose header has its size."""

    def __init__(self, size: int, *, is_compressed: bool) -> None:
        self._remaining = size
        self.is_compressed = is_compressed

    @override
    def consume(self, data: bytes, count_output: Callable[[int], None]) -> bytes | None:
        if len(data) >= self._remaining:
            return data[self._remaining :]
        self._remaining -= len(data)
        return None


class _Decompressor(Protocol):
    """What the decompressors of the standard library have in common."""

    @property
    def eof(self) -> bool: ...

    @property
    def unused_data(self) -> bytes: ...

    def decompress(self, data: bytes, /, max_length: int) -> bytes: ...


class _CompressedMember(_Member):
    """A gzip member, an xz or bzip2 stream, or a zstd frame. `error` is what its decompressor raises."""

    def __init__(self, decompressor: _Decompressor, error: type[Exception]) -> None:
        self._decompressor = decompressor
        self._error = error

    @override
    def consume(self, data: bytes, count_output: Callable[[int], None]) -> bytes | None:
        decompressor = self._decompressor
        while True:
            try:
                size = len(decompressor.decompress(data, _OUTPUT_BYTES))
            except self._error as err:
                raise _CannotFollow from err
            count_output(size)
            if decompressor.eof:
                return decompressor.unused_data
            # zlib hands back the input that it has not used, and the others keep it.
            data = getattr(decompressor, "unconsumed_tail", b"")
            if not data and size < _OUTPUT_BYTES and getattr(decompressor, "needs_input", True):
                return None


def _open_gzip(_: bytes) -> _Member:
    return _CompressedMember(zlib.decompressobj(wbits=16 + zlib.MAX_WBITS), zlib.error)


def _open_xz(_: bytes) -> _Member:
    return _CompressedMember(lzma.LZMADecompressor(lzma.FORMAT_XZ, MAX_MEMORY), lzma.LZMAError)


def _open_bzip2(_: bytes) -> _Member:
    return _CompressedMember(bz2.BZ2Decompressor(), OSError)


def _open_zstd(_: bytes) -> _Member:
    try:
        from compression import zstd
    except ImportError as err:  # Python was built without libzstd.
        raise _CannotFollow from err
    options: dict[int, int] = {zstd.DecompressionParameter.window_log_max: MAX_MEMORY.bit_length() - 1}
    return _CompressedMember(zstd.ZstdDecompressor(options=options), zstd.ZstdError)


def _open_skippable_frame(header: bytes) -> _Member:
    """RFC 8878, 3.1.2."""
    size = int.from_bytes(header[4:], "little")
    return _SizedMember(len(header) + size, is_compressed=size <= _MAX_SKIPPABLE_BYTES)


def _open_cpio_entry(header: bytes) -> _Member:
    """Linux's driver-api/early-userspace/buffer-format.rst. The content begins at a multiple of four bytes."""
    fields = _CPIO_HEADER.match(header)
    if fields is None:
        raise _CannotFollow
    start = len(header) + int(fields["name"], 16)
    return _SizedMember(start + -start % 4 + int(fields["size"], 16), is_compressed=False)


class _Format(NamedTuple):
    """A kind of member. `open` gets its first `header_bytes`. `name` is None for one without compression."""

    name: str | None
    magic: bytes
    header_bytes: int
    open: Callable[[bytes], _Member]


_FORMATS = (
    _Format(None, b"07070", _CPIO_HEADER_BYTES, _open_cpio_entry),
    _Format("gzip", b"\x1f\x8b\x08", 3, _open_gzip),
    _Format("xz", b"\xfd7zXZ\0", 6, _open_xz),
    _Format("bzip2", b"BZh", 3, _open_bzip2),
    _Format("zstd", b"\x28\xb5\x2f\xfd", 4, _open_zstd),
    *(_Format("zstd", bytes([first]) + b"\x2a\x4d\x18", 8, _open_skippable_frame) for first in range(0x50, 0x60)),
)


class StreamCheck:
    """Follows a file, block by block, in bounded memory."""

    def __init__(self) -> None:
        self._is_following = True
        self._offset = 0
        self._expansion = 0
        """The output of the present window."""
        self._member: _Member | None = None
        self._format: _Format | None = None
        """That of the present member, or else of the last one."""
        self._header = b""
        """The first bytes of the next member, while they are too few to open it."""

    @property
    def unfinished_format(self) -> str | None:
        """The name of the compression, if the blocks so far end within valid compressed data."""
        if not self._is_following or self._format is None:
            return None
        if self._member:
            return self._format.name if self._member.is_compressed else None
        # A few bytes may begin any magic number by chance, so only that of the same format counts.
        if self._header and _find_format(self._header).name == self._format.name:
            return self._format.name
        return None

    def feed(self, block: bytes) -> None:
        """Take the next bytes of the file."""
        start = 0
        while self._is_following and start < len(block):
            if self._offset % EXPANSION_WINDOW == 0:
                self._expansion = 0
            data = block[start : start + _INPUT_BYTES - self._offset % _INPUT_BYTES]
            start += len(data)
            self._offset += len(data)
            try:
                self._follow(data)
            except _CannotFollow:
                self._is_following = False
                self._member = None

    def _follow(self, data: bytes) -> None:
        while data:
            if self._member is None:
                data = self._open_member(data)
            elif (rest := self._member.consume(data, self._count_output)) is None:
                return
            else:
                self._member = None
                data = rest

    def _open_member(self, data: bytes) -> bytes:
        """Return the bytes for the new member, or none while its header is incomplete."""
        data = self._header + data
        if self._format:
            data = data.lstrip(b"\0")
        found = _find_format(data)
        if len(data) < found.header_bytes:
            self._header = data
            return b""
        self._header = b""
        self._format = found
        self._member = found.open(data[: found.header_bytes])
        return data

    def _count_output(self, size: int) -> None:
        self._expansion += size
        if self._expansion > MAX_EXPANSION:
            raise _CannotFollow


def _find_format(start: bytes) -> _Format:
    """Return the first format whose members can begin with these bytes. Raises _CannotFollow."""
    for candidate in _FORMATS:
        if candidate.magic.startswith(start[: len(candidate.magic)]):
            return candidate
    raise _CannotFollow
