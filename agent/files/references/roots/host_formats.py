"""Finds the paths that fstab, a mount unit or a table of exports names, each with the number of its line. Pure."""

import os
import re
from collections.abc import Iterator

from agent.base.disks.mounts import parse_fstab, unescape_field

NumberedPaths = Iterator[tuple[int, str]]

_EXPORT_TOKEN = re.compile(rb'#[^\n]*|\n|\\\n|(?:"[^"\n]*(?:(?<=\\)\n[^"\n]*){0,99}"?|(?!\\\n)[^\s"]){1,9999}')
"""A comment, the end of a line, a continuation, or a word. A `#` within a word begins no comment.

The bounds are beyond any real path. They limit the memory of a match.
"""
_QUOTED_CONTINUATION = re.compile(rb"\\\n[ \t]*")
_OPTION = re.compile(r'(?:"[^"]{0,9999}"|\\.|[^,]){1,9999}')
_LAYER = re.compile(r"(?:\\.|[^:]){1,9999}")
_ESCAPED = re.compile(r"\\(.)")
"""overlayfs takes a comma or a colon literally after a backslash."""
_OVERLAY_DIRECTORIES = ("lowerdir", "lowerdir+", "datadir+", "upperdir", "workdir")
_SPECIFIER = re.compile(r"%([%a-zA-Z0-9])")
_FIXED_SPECIFIERS = {"%": "%", "C": "/var/cache", "E": "/etc", "L": "/var/log", "S": "/var/lib", "t": "/run"}
"""Those of systemd.unit(5) that mean the same in every unit of the system."""


def iter_fstab_sources(content: bytes) -> NumberedPaths:
    """Yield the first field of each entry of fstab(5), and the absolute paths among its options."""
    for number, fields in parse_fstab(content):
        yield number, fields[0]
        for options in fields[3:4]:
            yield from ((number, path) for path in _iter_option_values(options) if path.startswith("/"))


def _iter_option_values(options: str) -> Iterator[str]:
    """Yield each value, and each part of a list: `ro,lowerdir=/a:/b` gives `/a:/b`, `/a` and `/b`."""
    for option in _OPTION.findall(options):
        yield from _split_layers(option.partition("=")[2].replace('"', ""))


def iter_overlay_layers(mountinfo: bytes) -> Iterator[tuple[str, str]]:
    """Yield the mount point and each directory of the overlays in /proc/self/mountinfo.

    Those of the root are paths outside of this container.
    """
    for fields in (line.split(b" ") for line in mountinfo.split(b"\n")):
        if len(fields) < 9 or fields[-3] != b"overlay" or fields[4] == b"/":
            continue
        for option in fields[-1].split(b","):  # A comma in a path is an octal number.
            key, _, value = unescape_field(option).partition("=")
            if key in _OVERLAY_DIRECTORIES:
                yield from ((unescape_field(fields[4]), path) for path in dict.fromkeys([value, *_split_layers(value)]))


def _split_layers(value: str) -> Iterator[str]:
    """Yield a value and each of its parts, without their escapes."""
    return (_ESCAPED.sub(r"\1", part) for part in dict.fromkeys([value, *_LAYER.findall(value)]))


def iter_exports(content: bytes) -> NumberedPaths:
    """Yield the directory of each entry of exports(5), as `support/nfs/xio.c` of nfs-utils reads it.

    An open quote ends with its line here, so that a typing error hides no later export.
    """
    number = 1
    is_first = True
    for found in _EXPORT_TOKEN.finditer(content):
        token = found[0]
        if token == b"\n":
            is_first = True
        elif is_first and token != b"\\\n" and not token.startswith(b"#"):
            is_first = False
            yield number, unescape_field(_QUOTED_CONTINUATION.sub(b" ", token).replace(b'"', b""))
        number += token.count(b"\n")


def iter_unit_sources(content: bytes) -> NumberedPaths:
    """Yield each `What=` of a mount unit or its drop-in, and the absolute paths in `Options=`.

    systemd takes quotes and backslashes in `What=` literally.
    """
    section = ""
    for number, line in _iter_unit_lines(content):
        key, _, value = line.partition("=")
        if line.startswith("["):
            section = line
        elif section == "[Mount]" and key.rstrip(" \t") == "What":
            yield number, _expand_specifiers(value.lstrip(" \t"))
        elif section == "[Mount]" and key.rstrip(" \t") == "Options":
            paths = map(_expand_specifiers, _iter_option_values(value))
            yield from ((number, path) for path in paths if path.startswith("/"))


def _iter_unit_lines(content: bytes) -> Iterator[tuple[int, str]]:
    """Join continued lines as systemd.syntax(7) says, and leave out the comments, also those in between."""
    parts: list[bytes] = []
    first = 0
    for number, line in enumerate([*content.splitlines(), b""], start=1):
        if line.lstrip(b" \t").startswith((b"#", b";")):
            continue
        if not parts:
            first = number
        backslashes = len(line) - len(line.rstrip(b"\\"))
        if backslashes % 2:
            parts.append(line[:-1])
        else:
            yield first, os.fsdecode(b" ".join([*parts, line]).strip(b" \t"))
            parts = []


def _expand_specifiers(value: str) -> str:
    """With any other specifier, such as `%m`, return the directory above it: the source is somewhere in there."""
    expanded = _SPECIFIER.sub(lambda found: _FIXED_SPECIFIERS.get(found[1], "\0"), value)
    known, unknown, _ = expanded.partition("\0")
    return known.rpartition("/")[0] if unknown else known
