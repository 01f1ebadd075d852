"""Marks the words that come from a password's hash, or from a password or a token in a URL. Pure.

A secret can look like a name with variables, so its words keep files like any others. But no answer quotes them.
"""

import re
from collections.abc import Callable

from msgspec.structs import replace

from agent.files.references.words.readings import undo_escapes
from agent.files.references.words.word import SECRET, Line, Word
from agent.log.sanitize import mask_secrets

_HASH = re.compile(
    r"\$(?:[13-7]|2[abxy]?|g?y|apr1|md5(?:,rounds=\d+)?|sha1|scrypt|argon2[id]{1,2}|pbkdf2[\w-]{0,9})\\{0,9}\$"
    r"[\w./+=,$\\-]{0,120}?\$[A-Za-z0-9./+\\]{20}[\w./+=$\\]*+|grub\.pbkdf2\.[\w.]++"
)
"""The forms of crypt(5), htpasswd, SYSLINUX and GRUB, also with the escapes of a shell."""
_HINT = re.compile(r"[@?]|%(?:25)*+(?:24|3[Ff]|40)|\\(?:u00|x)(?:24|3[Ff]|40)|&#|\$[\w,=-]{1,24}\\*+\$|pbkdf2")
"""Most lines have no secret in any reading, and this is much faster than to look for one."""
_RANDOM_VARIABLE = re.compile(r"\$(?=[A-Za-z0-9]{16})(?=[A-Z0-9]*+[a-z])[A-Za-z0-9]*?(?:\d[A-Za-z]|[A-Z]{2})")
"""The end of a hash whose start is in another word."""
_NAME_MAX = 255


def hide_secrets(text: str, line: Line, scan: Callable[[str], Line]) -> Line:
    """Mark those words of a line that it does not have without its secrets. `scan` returns the words of a text."""
    if not _HINT.search(text):
        return hide_hashes(line)
    masked = _mask(text)
    if any(_mask(reading) != reading for reading in undo_escapes(masked)[1:]):
        public = set()  # A secret is encoded, so its place in the line is not known.
    elif masked == text:
        return hide_hashes(line)
    else:
        public = set(map(_identify, scan(masked)))
    return hide_hashes(tuple(word if _identify(word) in public else _hide(word) for word in line))


def hide_hashes(line: Line) -> Line:
    """Mark the words that are a hash by their own look. Saved words may lack the mark, and have no context.

    GRUB's hash is left out. It has no variable, and is longer than the name of any file.
    """
    words = (word for word in line if len(word.text) <= _NAME_MAX or not _is_grub_hash(word.text))
    return tuple(_hide(word) if word.written and _has_hash(word.written) else word for word in words)


def _mask(text: str) -> str:
    return mask_secrets(_HASH.sub(SECRET, text))


def _identify(word: Word) -> tuple[str, str | None, str]:
    return word.text, word.host, word.written


def _hide(word: Word) -> Word:
    return replace(word, written=SECRET)


def _has_hash(written: str) -> bool:
    return bool(_HASH.search(written) or _RANDOM_VARIABLE.search(written))


def _is_grub_hash(text: str) -> bool:
    return text.startswith("grub.") and _HASH.fullmatch(text) is not None
