"""Checksums of files, as an object has them in `chksum`: `sha256:` or `sha1:`, and hexadecimal digits."""

from __future__ import annotations

import hashlib
import re
from typing import NamedTuple

from typing_extensions import override

BLOCK_BYTES = 2**20
"""The unit in which large files are read, hashed and written."""
DEFAULT_ALGORITHM = "sha256"

_FORM = re.compile(r"sha256:[0-9a-f]{64}|sha1:[0-9a-f]{40}")


class Checksum(NamedTuple):
    """A checksum. `str` gives the form of `chksum`."""

    algorithm: str
    digits: str

    @override
    def __str__(self) -> str:
        return f"{self.algorithm}:{self.digits}"


def parse_checksum(text: object) -> Checksum | None:
    """Return the checksum in a field `chksum`. None if it has another form: clients may write any text there."""
    if not isinstance(text, str) or not _FORM.fullmatch(plain := text.strip().lower()):
        return None
    return Checksum(*plain.split(":"))


class Hasher:
    """Computes a checksum from the blocks of a file. Other threads run while it hashes."""

    def __init__(self, algorithm: str = DEFAULT_ALGORITHM) -> None:
        self._hash = hashlib.new(algorithm, usedforsecurity=False)  # In FIPS mode, SHA-1 needs this.

    def update(self, block: bytes) -> None:
        """Add the next block. Blocks."""
        self._hash.update(block)

    @property
    def checksum(self) -> Checksum:
        """The checksum of the blocks so far."""
        return Checksum(self._hash.name, self._hash.hexdigest())
