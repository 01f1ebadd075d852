"""Sets a key in the text of a configuration file, and keeps everything else."""

import re

from agent.base.text.forms import FormError
from agent.config.ini import clean_value, scan, split_comment, split_lines
from agent.config.sections import NAMES


def set_key(text: str, section: str, key: str, value: str) -> str:
    """Return the text with `key = value` in place of the old value, or below the commented key.

    Raises FormError if the value cannot be written in one line.
    """
    lines, newline = split_lines(text), "\r\n" if "\r\n" in text else "\n"
    line = f"{key} = {_quote(value.strip())}"
    entries = list(scan(lines, NAMES))
    own = [entry for entry in entries if entry.section == section]
    if not own:
        return newline.join([*lines, *([""] if lines else []), f"[{section}]", line, ""])
    present = [entry for entry in own if entry.key == key]
    for entry in reversed(present):
        comment = split_comment(entry.value.partition("\n")[0])[1]
        lines[entry.first : entry.last + 1] = [f"{_indent(lines[entry.first])}{line}  {comment}".rstrip()]
    if not present:
        begin = own[0].first
        end = next((entry.first for entry in entries if entry.key == "" and entry.first > begin), len(lines))
        inside = {at for entry in own for at in range(entry.first, entry.last)}
        commented = (at for at in range(begin, end) if re.match(rf"(?i)\s*[#;]\s*{key}\s*[=:]", lines[at]))
        at = next((at for at in commented if at not in inside), begin)
        indent = next((_indent(lines[entry.first]) for entry in own if entry.key and entry.first < end), "")
        lines.insert(at + 1, indent + line)
    return newline.join([*lines, ""])


def _indent(line: str) -> str:
    return line[: len(line) - len(line.lstrip())]


def _quote(value: str) -> str:
    """Put a value in quotes if a part of it would be a comment."""
    if value.isprintable():
        for written in (f'"{value}"', f"'{value}'") if split_comment(value)[1] else (value,):
            if written == value or clean_value(written) == value:
                return written
    raise FormError("it has a line break, a control character, or both kinds of quotes")
