"""Tells text from binary data, and decodes it. Pure."""

from __future__ import annotations

import codecs
import re

HEAD_SIZE = 4096
"""The bytes at the start of a file that tell whether it is text. Nearly every binary file has a NUL in them."""
_MARKS = {
    codecs.BOM_UTF32_LE: "utf-32",
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
    b"#!": "utf-8",  # A script can end with an archive.
}
_WITH_NULS = {
    "utf-32-le": re.compile(rb"(?:[\t-~]\0\0\0){4}"),
    "utf-32-be": re.compile(rb"(?:\0\0\0[\t-~]){4}"),
    "utf-16-le": re.compile(rb"(?:[\t-~]\0){4}"),
    "utf-16-be": re.compile(rb"(?:\0[\t-~]){4}"),
    "utf-8": re.compile(rb"[^\0-\x08\x0e-\x19]{5}(?:\0?[^\0-\x08\x0e-\x19])*+\0*\Z"),  # NULs separate or pad it.
}


def detect_encoding(head: bytes) -> str | None:
    """Return the encoding of a file that begins so, or None if it is binary. Any encoding of 8 bits counts as UTF-8."""
    if marked := next((name for mark, name in _MARKS.items() if head.startswith(mark)), None):
        return marked
    if b"\0" not in head:
        return "utf-8"
    return next((name for name, start in _WITH_NULS.items() if start.match(head)), None)


def decode_text(content: bytes, encoding: str) -> str:
    """Decode a file. Bytes that are not UTF-8 become surrogate escapes (PEP 383), and each NUL ends a line."""
    text = content.decode(encoding, "surrogateescape" if encoding == "utf-8" else "replace")
    return text.removeprefix("\ufeff").rstrip("\0").replace("\0", "\n")
