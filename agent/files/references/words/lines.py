"""Cuts a text into the lines that the scanner reads. Pure.

A regular expression holds the GIL, and so stops the event loop, also from a thread. So each call gets a bounded piece.
"""

import re
from collections.abc import Iterator
from io import StringIO

from agent.files.references.words.readings import decode_base64

MAX_WORD_LENGTH = 4096
"""PATH_MAX. Pieces overlap by this much, so each reference is whole in one of them."""
PIECE_LENGTH = 6 * MAX_WORD_LENGTH
_CUT_RANGE = 512
"""How far a cut moves back to reach a separator."""
_LAST_SEPARATORS = tuple(re.compile(rf"(?s).*({one})") for one in (r"[\s,;]", r"\\n|%0A|%20", r"""["'<>|&]"""))
"""The best first. A cut within a word would make up two new words."""
_CONTINUED_ENDS = tuple(mark + end for mark in "\\^`=" for end in ("", "\r"))
_CONTINUATIONS = (re.compile(r"[\\^`=]\r?\n"), re.compile(r"\\\r?\n[ \t]*"))
_BASE64 = re.compile(r"(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{12,}+(?:\r?\n[ \t]*+[A-Za-z0-9+/]++){0,300000}+")
_EMBEDDED_FILE = re.compile(
    rf"(?m)^(?:[ \t]*+(?=[a-z0-9+/]*+[A-Z])[A-Za-z0-9+/]{{60,76}}+\r?\n|M[ -`]{{60}}\r?\n){{8,10000}}+"
    rf"|(?<![A-Za-z0-9+/])[A-Za-z0-9+/]{{{MAX_WORD_LENGTH},}}+"
)
"""In base64 or uuencode, such as a driver in a kickstart file."""
_COMMENT = re.compile(r"(?<!\S)#")


def iter_written_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines with their numbers: as they are, and joined where they are continued. Long ones are cut."""
    code, comments = _split_xml_comments(_blank_embedded_files(text))
    yield from _iter_lines(code)
    for number, line in _iter_lines(comments):
        if line.strip():
            yield number, f"# {line}"


def iter_lines_with(hint: re.Pattern[str], text: str) -> Iterator[tuple[int, str]]:
    """Yield only the lines that have a short `hint`, and those that continue them. The others cost nearly nothing."""
    number = 0
    start = 0
    end = -1
    for found in _find_blocks(hint, text):
        if found.start() < end:
            continue
        previous = start
        start = text.rfind("\n", 0, found.start()) + 1
        number += text.count("\n", previous, start)
        end = text.find("\n", start)
        while end >= 0 and text.endswith(_CONTINUED_ENDS, start, end):
            end = text.find("\n", end + 1)
        if end < 0:
            end = len(text)
        for offset, line in _iter_lines(text[start:end]):
            yield number + offset, line


def _iter_lines(text: str) -> Iterator[tuple[int, str]]:
    first: tuple[int, int] | None = None  # The number and the position of the first of some continued lines.
    for number, (start, line) in enumerate(_split_lines(text), start=1):
        for piece in _cut_line(line):
            yield number, piece
        end = start + len(line)
        if line.endswith(_CONTINUED_ENDS) and end < len(text):
            first = first or (number, start)
        elif first:
            for joined in _join_continued(text[first[1] : end]):
                yield first[0], joined
            first = None


def iter_decoded_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield the lines that are encoded in base64, each with the number of the line at which its block starts."""
    number = 1
    position = 0
    for block in _find_blocks(_BASE64, text):
        number += text.count("\n", position, block.start())
        position = block.start()
        if block[0].islower():  # Most paths would fit, too.
            continue
        for _, line in _split_lines(decode_base64(block[0])):
            for piece in _cut(line) if line else ():
                yield number, f"# {piece}"  # As a comment, since nothing says that a program decodes it.


def split_comment(line: str) -> list[str]:
    """Return the code of a line, and its comment if it has one."""
    return _COMMENT.split(line, maxsplit=1)


def _split_lines(text: str) -> Iterator[tuple[int, str]]:
    """Yield each line with its position. A list of all lines can take twenty times the memory of the text."""
    start = 0
    while (end := text.find("\n", start)) >= 0:
        yield start, text[start:end]
        start = end + 1
    yield start, text[start:]


def _cut_line(line: str) -> Iterator[str]:
    """Yield the pieces of a line. A comment goes on in all later pieces."""
    if len(line) <= PIECE_LENGTH:
        yield line
        return
    has_comment = False
    for piece in _cut(line):
        if has_comment:
            yield f"# {piece}"
        else:
            yield piece
            has_comment = _COMMENT.search(piece) is not None


def _cut(text: str) -> Iterator[str]:
    """Yield overlapping pieces. Where possible, each starts and ends with a separator."""
    start = 0
    while len(text) - start > PIECE_LENGTH:
        _, end = _find_separator(text, start + PIECE_LENGTH)
        yield text[start:end]
        start, _ = _find_separator(text, end - MAX_WORD_LENGTH)
    yield text[start:]


def _find_separator(text: str, limit: int) -> tuple[int, int]:
    """Return the span of a separator shortly before a position, or else an empty span there."""
    for pattern in _LAST_SEPARATORS:
        if found := pattern.match(text, limit - _CUT_RANGE, limit):
            return found.span(1)
    return limit, limit


def _join_continued(block: str) -> Iterator[str]:
    for piece in _cut(block):
        for continuation in _CONTINUATIONS:
            yield from continuation.sub("", piece).split("\n")


def _split_xml_comments(text: str) -> tuple[str, str]:
    """Return a text without its comments in XML, and those alone. Both have the line numbers of the text."""
    if "<!--" not in text:
        return text, ""
    code = StringIO()
    comments = StringIO()
    copied = 0
    position = 0
    while (start := text.find("<!--", position)) >= 0:
        position = start + len("<!--")
        if text[start - 1 : start] not in " \t\r\n>":  # A script only handles XML: `sed 's/<!--//'`.
            continue
        if (end := text.find("-->", position)) < 0:
            break
        code.write(text[copied:start] + " " + "\n" * text.count("\n", start, end))
        comments.write("\n" * text.count("\n", copied, start) + " " + text[position:end])
        copied = end + len("-->")
        position = copied
    return code.getvalue() + text[copied:], comments.getvalue()


def _blank_embedded_files(text: str) -> str:
    parts = []
    position = 0
    for block in _find_blocks(_EMBEDDED_FILE, text):
        parts += [text[position : block.start()], "\n" * text.count("\n", *block.span())]
        position = block.end()
    return "".join([*parts, text[position:]])


def _find_blocks(pattern: re.Pattern[str], text: str) -> Iterator[re.Match[str]]:
    """Like `finditer`, but search one piece at a time. The start of a block must be enough for the pattern to match."""
    position = 0
    while position < len(text):
        end = position + PIECE_LENGTH
        found = pattern.search(text, position, end + MAX_WORD_LENGTH)
        if found and found.start() < end and (block := pattern.match(text, found.start())):
            yield block
            position = block.end()
        else:
            position = end
