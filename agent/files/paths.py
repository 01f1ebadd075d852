"""Paths of the store: those by which one file can be reached, and how an answer shows them."""

import re
from collections.abc import Mapping, Sequence
from itertools import islice

from agent.base.text.advice import Part
from agent.base.text.shell import shell_quote

Links = Mapping[str, Sequence[str]]
"""The symbolic links of the store, by the path to which they lead."""

_MAX_PATHS = 50
"""The paths of one file for which the agent searches links. Directories that link to each other have very many."""


def escape_non_utf8(filename: str) -> str:
    r"""Return a path as JSON can contain it. Bytes that are not UTF-8 become `\xNN`."""
    try:
        filename.encode()
    except UnicodeEncodeError:
        return filename.encode(errors="surrogateescape").decode(errors="backslashreplace")
    return filename


def unescape_non_utf8(escaped: str) -> str:
    """Undo `escape_non_utf8`."""
    return re.sub(r"\\x([89a-f][0-9a-f])", lambda byte: chr(0xDC00 + int(byte[1], 16)), escaped)


def is_within(path: str, directory: str) -> bool:
    """Return whether a path is a directory, or below it. The directory of the store is empty."""
    return not directory or path == directory or path.startswith(f"{directory}/")


def quoted_path(path: str) -> Part:
    """Return a path of this head for a message, as a shell takes it."""
    return Part("path", shell_quote(path))


def add_aliases(paths: list[str], links: Links) -> list[str]:
    """Add the paths through symbolic links to a list of paths, and return it. None goes round the same loop twice."""
    if not links:
        return paths
    passed: dict[str, tuple[str, ...]] = dict.fromkeys(paths, ())
    # The list grows in this loop, because a path through one link can lead through another link.
    for path in islice(paths, _MAX_PATHS):
        parts = path.split("/")
        for end in range(len(parts) + 1):
            target = "/".join(parts[:end])
            for link in links.get(target, ()):
                # All links that lead back to one directory above them, such as `ubuntu -> .`, count as one loop.
                step = target if not target or link.startswith(f"{target}/") else link
                alias = "/".join((link, *parts[end:]))
                if step not in passed[path] and alias not in passed:
                    passed[alias] = (*passed[path], step)
                    paths.append(alias)
    return paths
