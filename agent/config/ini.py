"""The syntax of head-agent.ini. `configparser` cannot be used: it loses the line numbers, and drops comments."""

import re
from collections.abc import Container, Iterator
from dataclasses import dataclass

from agent.base.text.forms import QUOTED, unquote

_HEADER = re.compile(r"\[([^\]]+)\]\s*(?:[#;].*)?")
_PAIR = re.compile(r"([^\[=:][^=:]*)[=:](.*)")
_QUOTED_OR_COMMENT = re.compile(rf"(?<![^\s,;\[(])(?:{QUOTED})|(?P<comment>(?:^|(?<=[\s\"']))[#;].*)")


@dataclass(slots=True)
class Entry:
    """A header, a key with its value, or a line that is neither."""

    section: str
    """In lower case, except for the NAME of [check NAME]. Empty before the first header."""
    key: str | None
    """In lower case. Empty for a header, None for a line that cannot be read."""
    value: str
    """As written, with its quotes, comments and further lines."""
    first: int
    last: int
    """The indexes of its first and last line."""


def split_lines(text: str) -> list[str]:
    """Split a text where an editor does. `str.splitlines` also splits at other characters."""
    lines = re.split(r"\r\n|\r|\n", text)
    return lines if lines[-1] else lines[:-1]


def split_comment(line: str) -> tuple[str, str]:
    """Split one line of a value before its comment: a `#` or `;` that begins a word outside quotes."""
    for found in _QUOTED_OR_COMMENT.finditer(line):
        before = line[: found.start()]
        if found["comment"] and (not before[-1:].strip() or (found[0][0] == "#" and unquote(before) != before.strip())):
            return before.rstrip(), found[0]
    return line, ""


def clean_value(value: str) -> str:
    """Return a value without its comments and the quotes around it."""
    return unquote("\n".join(split_comment(line)[0] for line in value.split("\n")))


def could_be_items(line: str) -> bool:
    """Return whether the comment in a line of a list can also be read as more items: `httpd ; chronyd`."""
    value, comment = split_comment(line)
    words = re.findall(r"[^\s;,]+", comment)
    if value and comment[:1] == ";" and words and all(re.search(r"\*|\w\.\w", word) for word in words):
        return True  # Prose does not consist of patterns and dotted names.
    return bool(value) and "," not in value and re.fullmatch(r"(?:[;,]\s*[^\s;,]+\s*)+;?", comment) is not None


def _begins_entry(line: str, names: Container[str]) -> bool:
    """Return whether an indented line is a key or a header. `year=2024/` and `[old]` can be names of files."""
    found = re.match(r"([\w-]+)\s*=|\[\s*([\w.@-]+)[\w \t.@-]*\]$", line)
    return found is not None and (" " in line or (found[1] or found[2]).lower().replace("-", "_") in names)


def _begins_entry_after_keep(line: str, names: Container[str]) -> bool:
    """As `_begins_entry`, below names of files: `year=2024, level=3` has neither a key of [files] nor a spaced `=`."""
    if found := re.match(r"([\w-]+)=(?!\s)", line):
        return f"files.{found[1].lower().replace('-', '_')}" in names
    return _begins_entry(line, names)


def scan(lines: list[str], names: Container[str]) -> Iterator[Entry]:
    """Yield the entries of a file. A value continues in lines that are indented further, and after a backslash.

    `names` are those of all sections and keys, the keys also as `section.key`.
    """
    entry: Entry | None = None
    section, key_indent = "", 0
    for index, whole in enumerate(lines):
        line = whole.lstrip("\ufeff").strip()  # Files that were joined have a byte order mark in the middle.
        if line.startswith(("#", ";")):
            continue
        indent = len(whole) - len(whole.lstrip())
        if entry and entry.key and line:
            is_escaped = re.search(r"(?:^|[\s,])\\$", entry.value) is not None
            has_filenames = section == "files" and entry.key in ("keep", "unsearched")
            begins_entry = _begins_entry_after_keep if has_filenames else _begins_entry
            if (is_escaped or indent > key_indent) and not begins_entry(line, names):
                entry.value = f"{entry.value[:-1] if is_escaped else entry.value}\n{line}"
                entry.last = index
                continue
        if entry:
            yield entry
        entry, key_indent = None, indent
        if header := _HEADER.fullmatch(line):
            kind, *name = re.split(r"[\s:]+", header[1].strip(), maxsplit=1)
            section = " ".join([kind.lower(), *map(unquote, name)])
            entry = Entry(section, "", "", index, index)
        elif pair := _PAIR.fullmatch(line):
            entry = Entry(section, pair[1].strip().lower().replace("-", "_"), pair[2].strip(), index, index)
        elif line:
            entry = Entry(section, None, line, index, index)
    if entry:
        yield entry
