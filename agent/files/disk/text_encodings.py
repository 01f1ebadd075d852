"""Tells text from binary data, and decodes it. Pure."""

import codecs
import re

HEAD_SIZE = 4096
"""The bytes at the start of a file that tell whether it is text. Nearly every binary file has a NUL in them."""
SHEBANG = "#!"
_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
    SHEBANG.encode(): "utf-8",  # A script can end with an archive.
}
_WITH_NULS = {
    "utf-32-le": re.compile(rb"(?:[\t-~]\0\0\0){4}"),
    "utf-32-be": re.compile(rb"(?:\0\0\0[\t-~]){4}"),
    "utf-16-le": re.compile(rb"(?:[\t-~]\0){4}"),
    "utf-16-be": re.compile(rb"(?:\0[\t-~]){4}"),
    "utf-8": re.compile(rb"[^\0-\x08\x0e-\x19]{5}(?:\0?[^\0-\x08\x0e-\x19])*+\0*\Z"),  # NULs separate or pad it.
}
_SAMPLE_SIZE = 1024
_CONTROL_BYTES = bytes([*range(0x01, 0x07), *range(0x0E, 0x1A), *range(0x1C, 0x20)])
_BYTES_PER_CONTROL = 32
"""Compressed data has one control byte in 12, and text has next to none."""
_TAR_MAGIC = b"\0ustar"
_LONE_CR = re.compile(r"\r(?!\n)")


def detect_encoding(head: bytes) -> str | None:
    """Return the encoding of a file that begins so, or None if it is binary. Any encoding of 8 bits counts as UTF-8."""
    if marked := next((name for mark, name in _MARKS.items() if head.startswith(mark)), None):
        return marked
    if b"\0" not in head:
        return "utf-8"
    return next((name for name, start in _WITH_NULS.items() if start.match(head)), None)


def decode_text(content: bytes, encoding: str) -> str:
    """Decode a file. Bytes that are not UTF-8 become surrogate escapes (PEP 383), and each NUL or CR ends a line.

    A script ends where its archive begins.
    """
    if content.startswith(SHEBANG.encode()):
        content = content[: _find_archive(content)]
    text = content.decode(encoding, "surrogateescape" if encoding == "utf-8" else "replace")
    return end_lines_at_cr(text.removeprefix("\ufeff").rstrip("\0").replace("\0", "\n"))


def end_lines_at_cr(text: str) -> str:
    """Replace each CR that no LF follows by an LF. A boot loader ends a line there, and a comment with it."""
    return _LONE_CR.sub("\n", text)


def _find_archive(script: bytes) -> int:
    """Return the position of the first NUL that binary data follows, or else the length. A NUL alone is no proof."""
    position = 0
    while (position := script.find(b"\0", position)) >= 0:
        sample = script[position : position + _SAMPLE_SIZE]
        controls = len(sample) - len(sample.translate(None, _CONTROL_BYTES))
        if controls * _BYTES_PER_CONTROL >= _SAMPLE_SIZE or _TAR_MAGIC in sample:
            return position
        position += _SAMPLE_SIZE
    return len(script)
