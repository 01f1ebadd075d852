"""Keeps the files whose names show that a reference to them may exist where the search cannot see it. Pure."""

from __future__ import annotations

import re
import sys

from agent.files.file_kinds import OTHER_KIND
from agent.files.references.search import ReferenceSearch

MAX_LOADER_SIZE = 8 * 2**20
"""Bytes."""
LOADER_ENDINGS = (
    *(".0", ".c32", ".e32", ".e64"),
    *(".pxe", ".kpxe", ".kkpxe", ".kkkpxe"),
    *(".efi", ".elf", ".mod", ".lst", ".pf2", ".mo"),
)
"""Those of SYSLINUX, iPXE, shim and GRUB, with their modules, fonts and translations."""
_LOADER = re.compile(rf"(?:{'|'.join(map(re.escape, LOADER_ENDINGS))})(?:\.signed|\.sig)*\Z", re.IGNORECASE)


class KeptNames:
    """The rules for one search. A symbolic link gives its name to its target."""

    def __init__(self, search: ReferenceSearch) -> None:
        self._index = search.graph.index
        self._is_tftp_root = bool(search.of_host.store_as_place)
        self._encoding = sys.getfilesystemencoding()

    def may_apply(self, filename: str) -> bool:
        """Return whether a rule keeps this file, if it has the right kind and size."""
        return bool(self.explain_encoding(filename) or self.explain_loader(filename, OTHER_KIND, 0))

    def explain_loader(self, filename: str, kind: str, size: int) -> str | None:
        """Return the reason of a boot loader or its module, or None. Only DHCP or another loader names one.

        The kind rules out a kernel such as `vmlinuz-6.1.0`, and a unified kernel image. `size` is in bytes.
        Neither matters for the target of a link with such a name.
        """
        if not self._is_tftp_root:
            return None
        is_loader = kind == OTHER_KIND and size <= MAX_LOADER_SIZE and _LOADER.search(filename)
        if not is_loader and not any(map(_LOADER.search, self._index.links.get(filename, ()))):
            return None
        return "looks like a boot loader or one of its modules, and the store is a TFTP root"

    def explain_encoding(self, filename: str) -> str | None:
        """Return the reason of a file that an object may name in another encoding than the agent's, or None.

        The disk may have names in both, so it would not help to force UTF-8.
        """
        if self._encoding == "utf-8" or all(name.isascii() for name in self._index.aliases_of(filename)):
            return None
        return f"has a name that is not ASCII, and the agent's locale is {self._encoding}, so it may miss a reference"
