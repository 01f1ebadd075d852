"""Checksums of files, as an object has them in `chksum`: `sha256:` or `sha1:`, and hexadecimal digits."""

import hashlib
import re
from typing import NamedTuple, override

from agent.base.text.forms import strip_text, unquote

BLOCK_BYTES = 2**20
"""The unit in which large files are read, hashed and written."""
DEFAULT_ALGORITHM = "sha256"

_ALGORITHMS = {"sha256": "sha256", "sha2256": "sha256", "sha1": "sha1"}
"""By their names without punctuation. OpenSSL 3 prints SHA2-256."""
_BY_LENGTH = {64: "sha256", 40: "sha1"}
_MAX_LENGTH = 1024
_DIGITS = r"(?P<digits>[0-9a-f]{40,}|[0-9a-f]{2}(?:[: -][0-9a-f]{2}){19,})"
_LABEL = r"(?P<label>[a-z][\w/-]*)"
_FORMS = (
    re.compile(rf"\\?{_DIGITS}(?:[ \t].*)?"),  # sha256sum
    re.compile(rf"\\?{_LABEL}? ?\(.*\) ?= ?{_DIGITS}"),  # sha256sum --tag, openssl dgst
    re.compile(rf"{_LABEL}(?: fingerprint)?[ \t:=-]+{_DIGITS}(?:[ \t].*)?"),  # ours, openssl x509, Get-FileHash
)


class Checksum(NamedTuple):
    """A checksum. `str` gives the form of `chksum`."""

    algorithm: str
    digits: str

    @override
    def __str__(self) -> str:
        return f"{self.algorithm}:{self.digits}"


def parse_checksum(text: object) -> Checksum | None:
    """Return the checksum in a text, also as common tools print it. None for any other text or algorithm."""
    if not isinstance(text, str) or len(text) > _MAX_LENGTH:
        return None
    line = unquote(strip_text(text)).lower()
    if not (found := next(filter(None, (form.fullmatch(line) for form in _FORMS)), None)):
        return None
    digits, label = re.sub("[: -]", "", found["digits"]), found.groupdict().get("label")
    algorithm = _BY_LENGTH.get(len(digits))
    if algorithm is None or (label and _ALGORITHMS.get(re.sub("[_-]", "", label)) != algorithm):
        return None
    return Checksum(algorithm, digits)


def parse_sha256(text: str) -> str:
    """Return the digits of a SHA-256 or of such a fingerprint. Raises ValueError."""
    checksum = parse_checksum(text) or parse_checksum(text.lower().replace("sha256:", "").replace(":", ""))
    if checksum is None or checksum.algorithm != "sha256":
        raise ValueError("must be 64 hexadecimal digits")
    return checksum.digits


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
