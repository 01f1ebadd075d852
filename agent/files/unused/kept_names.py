"""Keeps the files whose names may hide a reference to them from the search. Pure."""

import locale
import sys

from agent.files.references.search import ReferenceSearch

_C_LOCALE_ENCODING = "ANSI_X3.4-1968"


def explain_encoding(filename: str, search: ReferenceSearch) -> str | None:
    """Return the reason of a file that an object may name in another encoding than the agent's, or None.

    A symbolic link gives its name to its target. The disk may have names in both, so it would not help to force UTF-8.
    """
    encoding = locale.getencoding()  # That of the file system is UTF-8 in any locale.
    if encoding == _C_LOCALE_ENCODING:  # It says nothing about the names on the disk.
        encoding = sys.getfilesystemencoding()
    if encoding.lower() == "utf-8" or all(name.isascii() for name in search.graph.index.aliases_of(filename)):
        return None
    return f"has a name that is not ASCII, and the agent's locale is {encoding}, so it may miss a reference"
