"""Reads a line as any program might: with its escapes undone, and `*` for each part that is computed. Pure.

The language of a text is not known, so all readings count.
"""

import binascii
import html
import quopri
import re
import sys
import unicodedata
import zlib
from collections.abc import Callable
from contextlib import suppress
from urllib.parse import unquote

from agent.files.disk.text_encodings import HEAD_SIZE, decode_text, detect_encoding

_MAX_READINGS = 12
"""Of one line. Encodings can be nested, such as a URL in JSON."""
_LONG_LINE = 4096
"""Such a line, as in minified JSON, has all kinds of escapes somewhere. Its readings are many, and nearly the same."""
_NEIGHBORS = 8
"""A reference can contain commas, as in `{a,b}`."""
_MAX_NESTING = 5
_MAX_COMPRESSION = 20
MAX_DECODED_SIZE = 24 * 2**20
"""Of all base64 in one text. A text of 1 MiB expands to less."""
_WHITESPACE = b" \t\r\n"
_PRINTABLE = re.compile(r"[\t-\r -~]{9}")
_BACKSLASH = re.compile(rb"\\(?:x([0-9a-fA-F]{2})|0?([0-3][0-7]{2})|u\{?([0-9a-fA-F]{4})\}?|U([0-9a-fA-F]{8})|(.))")
_POSSIBLE_SPACE = re.compile(r"(?<=\w)\+(?![+=])|\+(?=[\w-]++[./])|[\u2018-\u201f]")
"""The space in a URL's query, and typographic quotes, around which some languages put no spaces."""
_HAS_ESCAPE = re.compile(r"[%\\]|&#?\w+;|=[0-9A-F]{2}|" + _POSSIBLE_SPACE.pattern)
_VALUE = re.compile(
    r"(?:%2[0-9A-Ca-c]|%3[A-Fa-f]|\\(?:x20|u0020|040| )|[\udc80-\udcff][@-~]?|\ufffd)+"
    r"""|(?<=[^\W_][-_])(?=["'])|\$(?=["'$])"""
    r"|\$(?:\w+|[@*#?])|([%@!])(?![0-9A-Fa-f]{2}%)\w{1,80}\1|__[A-Z_]{1,80}__"
    r"|(?<=.)%(?:\(\w+\))?[-\d.]{0,5}[sdiuvx]|%[%~]?\d(?![0-9A-Fa-f])|\?(?!\w+=)"
)
"""An escaped separator, an unknown byte, the open end of a string, a variable, a field of a format, or a wildcard."""
_METHOD = re.compile(r"""(?<=["'])\.(?=\w+\()""")
_GROUP = re.compile(r"[$#%@]?(\{[^{}]*+\}|\([^()]*+\)|\[[^\[\]]*+\]|<[^<>]*+>|`[^`]*+`)")
_ELEMENT = re.compile(r"</?[\w:-]+(?: [^<>]*+)?>")
_OPERATOR = r"(?: ?[+~&] ?| \.\.? |\.\.(?=\w)| \|\| )"
_CONCATENATION = re.compile(
    rf"""["']{_OPERATOR}(?:[^"']{{1,80}}?{_OPERATOR})?["']|["'](?: |\.\*\.)["']"""
    rf"""|(?<=[\w./-])["']{_OPERATOR}[\w*]+|(?<![\w*])[\w*]++{_OPERATOR}["'](?=[\w./-])"""
)
_FORMATTED_NAME = re.compile(r"""(?<=["'])\{\w*+\}(\.\w++)(?=["'])""")
"""Python's `load(f"{role}.yaml")`, which the other readings cut at the braces."""
_QUOTED_PATH = re.compile(r"""(?<=["'])[^"'\s/]*+/[^"']*+(?=["'])""")
_QUOTES = re.compile(r"""["'^\\\u200b-\u200d\u2018-\u201f\ufeff]""")
_WORD_CHARACTER = re.compile(r"[\w.+~%*/-]")
_MANY_MARKS = re.compile(r"[^\w\0-\x7f]{30}")
"""To sort a run of combining marks takes quadratic time. A grapheme joiner ends the run (UAX #15, section 13)."""
_PLAIN_PATH = re.compile(r"[A-Za-z0-9_./+*-]*")
_STARS = re.compile(r"\*{2,}")


def unquote_shape(text: str) -> str:
    """Return a text without quotes, and composed. A byte that is not UTF-8 counts as Latin-1."""
    if not text.isascii():
        text = re.sub(r"[\udc80-\udcff]", lambda byte: chr(ord(byte[0]) - 0xDC00), text)
        text = unicodedata.normalize("NFKC", _MANY_MARKS.sub("\\g<0>\N{COMBINING GRAPHEME JOINER}", text))
    return _STARS.sub("*", _QUOTES.sub("", text))


def fold(text: str) -> str:
    """Return the form in which words and paths are compared loosely."""
    if _PLAIN_PATH.fullmatch(text) and "**" not in text:
        return text.lower()
    return unquote_shape(text).casefold()


def decode_base64(block: str) -> str:
    """Return the text in a block, or nothing. cloud-init and Ignition may have compressed it."""
    digits = block.encode().translate(None, _WHITESPACE)
    content = binascii.a2b_base64(digits + b"A" * (-len(digits) % 4))
    with suppress(zlib.error):
        limit = min(len(block) * _MAX_COMPRESSION, MAX_DECODED_SIZE + 1)
        content = zlib.decompressobj(wbits=31).decompress(content, limit)
    encoding = detect_encoding(content[:HEAD_SIZE])
    text = decode_text(content, encoding) if encoding else ""
    return text if _PRINTABLE.match(text) else ""


def undo_escapes(line: str) -> list[str]:
    """Return the line, and its readings with one or more encodings undone. Of a long line, only what differs."""
    readings = [line]
    for reading in readings:  # The list grows in this loop.
        if len(readings) < _MAX_READINGS and _HAS_ESCAPE.search(reading):
            readings += [one for one in dict.fromkeys(undo(reading) for undo in _DECODERS) if one not in readings]
    if len(line) < _LONG_LINE or len(readings) == 1:
        return readings
    known = set(line.split(","))
    return [line, *(part for reading in readings[1:] for part in _take_new_parts(reading, known))]


def _take_new_parts(reading: str, known: set[str]) -> list[str]:
    """Return the items between commas that are not `known`, with their neighbors, and add them to it."""
    items = reading.split(",")
    spans: list[tuple[int, int]] = []
    for position, item in enumerate(items):
        if item in known:
            continue
        start = max(position - _NEIGHBORS, 0)
        if spans and start <= spans[-1][1]:
            start = spans.pop()[0]
        spans.append((start, position + _NEIGHBORS + 1))
    known.update(items)
    return [",".join(items[start:end]) for start, end in spans]


def _undo_backslash(match: re.Match[bytes]) -> bytes:
    if match[1] or match[2]:
        return bytes([int(match[1], 16) if match[1] else int(match[2], 8)])
    if match[5]:
        return b" " if match[5] in b"nrt" else match[5]
    code = int(match[3] or match[4], 16)
    return chr(code).encode(errors="replace") if code <= sys.maxunicode else b"?"


def _on_bytes(undo: Callable[[bytes], bytes]) -> Callable[[str], str]:
    def undo_text(line: str) -> str:
        content = re.sub("[\ud800-\udc7f\udd00-\udfff]", "?", line).encode(errors="surrogateescape")
        return undo(content).decode(errors="surrogateescape")

    return undo_text


_DECODERS: tuple[Callable[[str], str], ...] = (
    lambda line: unquote(line, errors="surrogateescape"),
    _on_bytes(lambda line: _BACKSLASH.sub(_undo_backslash, line)),
    lambda line: re.sub(r"&#?\w{1,10};", lambda entity: html.unescape(entity[0]), line),
    lambda line: line.replace("\\", "/"),
    lambda line: _POSSIBLE_SPACE.sub(" ", line),
    _on_bytes(lambda line: re.sub(rb"(?:=[0-9A-F]{2})+", lambda run: quopri.decodestring(run[0]), line)),
)


def mark_computed_parts(line: str) -> set[str]:
    """Return a line with `*` for all that a program may replace. What stands in brackets is also a line of its own."""
    shapes = {f"*{extension}" for extension in _FORMATTED_NAME.findall(line)}

    def take_out(group: re.Match[str]) -> str:
        shapes.add(group[1][1:-1].replace(":-", " "))  # `${name:-default}`
        is_call = group[0][0] == "(" and not _WORD_CHARACTER.match(group.string, group.end())
        return "" if is_call else "*"

    if "</" in line:
        line = _ELEMENT.sub(lambda tag: f" {tag[0][1:-1]} ", line)
    line = _VALUE.sub("*", _METHOD.sub(" ", line))
    for _ in range(_MAX_NESTING):
        line = _GROUP.sub(take_out, line)
    shapes.add(line)
    for shape in [one for one in shapes if '"' in one or "'" in one]:
        shapes.add(_CONCATENATION.sub("*", shape))
        shapes.add(_QUOTED_PATH.sub(lambda path: path[0].replace(" ", "*"), shape))
    return shapes
