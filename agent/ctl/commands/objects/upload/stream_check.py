"""Notices that a pipe has broken off, by following its data, and what those unpack to.

A file is a series of members, which zeros may separate: pbzip2 and pzstd write many, and an initramfs may begin with
a plain cpio archive. The check ends at the first bytes that it cannot follow, and then judges nothing.
"""

import time
from collections.abc import Callable, Sequence

from agent.ctl.commands.objects.upload.stream_formats import (
    ARCHIVES,
    COMPRESSIONS,
    EMPTY_ARCHIVE,
    MAX_EMPTY_BYTES,
    TAR,
    CannotFollow,
    Format,
    Member,
    TakeOutput,
)

WINDOW = 2**20
MAX_EXPANSION = 2**31
MAX_SECONDS = 10.0
"""The output and the time that one window of input may cost. Nothing is sent meanwhile, and the agent ends an upload
that is idle. The empty part of a disk expands that far."""

_STEP_BYTES = 2**16
"""The most input of one step. Each member copies what is left of it."""


class _Follower:
    """Finds the members of these formats in some data."""

    def __init__(self, formats: Sequence[Format], take_output: TakeOutput = lambda _: None) -> None:
        self._formats = formats
        self._take_output = take_output
        self.is_following = True
        self.has_only_compressed = True
        self._member: Member | None = None
        self._needs_member = False
        self._format: Format | None = None
        """That of the present member, or else of the last one."""
        self._header = b""
        """The first bytes of the next member, while they are too few to open it."""

    @property
    def is_at_end(self) -> bool:
        """Whether the data so far are whole members."""
        return self.is_following and self._format is not None and not self._member and not self._header

    @property
    def unfinished_format(self) -> str | None:
        """The name of the format, if the data so far end within a valid member."""
        if not self.is_following or self._format is None:
            return None
        if self._member:
            return self._format.name if self._member.is_judged else None
        # A few bytes may begin any magic number by chance, so only that of the same format counts.
        has_begun = self._header.strip(b"\0") and self._find_format(self._header).name == self._format.name
        return self._format.name if has_begun or self._needs_member else None

    def feed(self, data: bytes) -> None:
        """Take the next bytes."""
        try:
            for start in range(0, len(data) if self.is_following else 0, _STEP_BYTES):
                self._follow(data[start : start + _STEP_BYTES])
        except CannotFollow, ImportError:  # A Python may have been compiled without a decompressor.
            self.is_following = False
            self._member = None

    def _follow(self, data: bytes) -> None:
        while data:
            if self._member is None:
                data = self._open_member(data)
            elif (rest := self._member.consume(data, self._take_output)) is None:
                return
            else:
                self._member = None
                data = rest

    def _open_member(self, data: bytes) -> bytes:
        """Return the bytes for the new member, or none while its header is incomplete."""
        data = self._header + data
        if self._format not in (None, TAR):
            data = data.lstrip(b"\0")
        found = self._find_format(data)
        if len(data) < found.header_bytes:
            self._header = data
            return b""
        self._header = b""
        self._format = found
        self._member = found.open(data[: found.header_bytes])
        self._needs_member = self._member.needs_successor
        self.has_only_compressed &= self._member.is_judged and found not in ARCHIVES
        return data

    def _find_format(self, start: bytes) -> Format:
        """Return the first format whose members can begin with these bytes. In a tar, they are a name."""
        if self._format is TAR:
            return TAR
        return next(one for one in self._formats if one.magic.startswith(start[: len(one.magic)]))


class StreamCheck:
    """Follows a file, block by block, in bounded memory."""

    def __init__(self, monotonic: Callable[[], float] = time.monotonic) -> None:
        self._monotonic = monotonic
        self._sent = _Follower((*COMPRESSIONS, *ARCHIVES), self._take_output)
        self._unpacked = _Follower(ARCHIVES)
        """A compressor ends its stream properly even if its source has broken off."""
        self._sent_start = self._unpacked_start = b""
        """The first bytes, and more than an empty archive has."""
        self._offset = 0
        self._expansion = 0
        self._seconds = 0.0
        """With `_expansion`, the cost of the present window. The wait for the pipe does not count."""
        self._measured_at = 0.0

    @property
    def unfinished_format(self) -> str | None:
        """The name of the format, if the blocks so far, or what they unpack to, end within valid data."""
        if not self._sent.is_following:
            return None
        return self._sent.unfinished_format or self._unpacked.unfinished_format

    @property
    def is_empty(self) -> bool:
        """Whether the blocks so far are an archive without entries, or streams that unpack to that or to nothing."""
        if self._sent.is_at_end and self._sent.has_only_compressed:
            return not self._unpacked_start or bool(EMPTY_ARCHIVE.fullmatch(self._unpacked_start))
        return bool(EMPTY_ARCHIVE.fullmatch(self._sent_start))

    def feed(self, block: bytes) -> None:
        """Take the next bytes of the file."""
        self._measured_at = self._monotonic()
        self._sent_start += block[: MAX_EMPTY_BYTES + 1 - len(self._sent_start)]
        start = 0
        while self._sent.is_following and start < len(block):
            if self._offset % WINDOW == 0:
                self._expansion = 0
                self._seconds = 0.0
            data = block[start : start + WINDOW - self._offset % WINDOW]
            start += len(data)
            self._offset += len(data)
            self._sent.feed(data)

    def _take_output(self, output: bytes) -> None:
        self._unpacked_start += output[: MAX_EMPTY_BYTES + 1 - len(self._unpacked_start)]
        self._unpacked.feed(output)
        now = self._monotonic()
        self._seconds += now - self._measured_at
        self._measured_at = now
        self._expansion += len(output)
        if self._expansion > MAX_EXPANSION or self._seconds > MAX_SECONDS:
            raise CannotFollow
