"""Finds the one token in a file, whatever is around it: a header, a variable, JSON, or other lines."""

from __future__ import annotations

import re
import shlex
from itertools import accumulate

from agent.base.text.forms import FormError, decode_text, unquote

MAX_BYTES = 65536
"""Read one byte more than this, so that `find_token` notices a larger file."""

_JWT = r"(?<![\w.-])eyJ[\w-]*\.[\w-]+\.[\w-]+"
_DOTTED = r"(?<![\w./@-])[\w-]+\.[\w-]+\.[\w-]+(?![\w-]|\.\w)"
_BEARER_TOKEN = r"[\w.~+/-]+=*"
_TOKEN_CHARACTERS = "A-Za-z0-9._~+/=-"
"""Those of RFC 6750, as a set for both `re` and `tr`."""
_SEPARATOR = r"""["']?[ \t]*[:=]\s*["']?(?:bearer\s+)?"""
_LABELS = (rf"access[_ -]?token{_SEPARATOR}", rf"token{_SEPARATOR}|\bbearer\s+")
"""What comes before a token, the most certain first."""
_REFRESH_TOKEN = re.compile(rf"refresh(?:[_ -]?token)?{_SEPARATOR}{_BEARER_TOKEN}", re.ASCII | re.IGNORECASE)
"""The answer to a login has it beside the access token."""
_COLOR = re.compile(r"\x1b\[[0-9;]*[mK]")
_WRAPPED = re.compile(r"(?<![\w.-])eyJ[\w.-]*(?: ?\\?\n[\w.-]+){0,100}", re.ASCII)
_SIGNATURE_LENGTHS = (43, 64, 86, 128, 176, 342, 512, 683)
"""Characters of the signatures of RFC 7518 and RFC 8037, with RSA keys of 2048, 3072 and 4096 bits."""


def find_token(content: bytes) -> str:
    """Return the token. Raises FormError, whose text never contains a part of the file."""
    if len(content) > MAX_BYTES:
        raise FormError(f"it is larger than {MAX_BYTES} bytes")
    try:
        text = _COLOR.sub("", decode_text(content))
    except UnicodeError:
        raise FormError("it is not a text file") from None
    lines = [unquote(line) for line in text.splitlines() if line.strip() and line.lstrip()[0] not in "#;"]
    if not lines:
        raise FormError("it has only comments" if text.strip() else "it is empty")
    for candidates in _find_candidates(lines):
        if len(set(candidates)) > 1:
            raise FormError(f"it has {len(set(candidates))} tokens, and must have one")
        if candidates:
            return candidates[0]
    raise FormError("it has no token")


def format_extraction(path: str, content: bytes, token: str) -> str:
    """Return a shell pipeline that prints the `token` from the file with this content, and does not contain it."""
    file = shlex.quote(path)
    start = re.sub(f"[^{_TOKEN_CHARACTERS}]", "", content.decode("latin-1")).find(token)
    if start < 0 or content.rstrip(b"\n") == token.encode():
        return f"cat {file}"
    return f"tr -dc '{_TOKEN_CHARACTERS}' < {file} | cut -b {start + 1}-{start + len(token)}"


def _find_candidates(lines: list[str]) -> list[list[str]]:
    """Return what each way of reading finds, the most certain first."""
    text = _REFRESH_TOKEN.sub("", _WRAPPED.sub(_unwrap, "\n".join(lines)))
    lines, flags = text.split("\n"), re.ASCII | re.IGNORECASE
    if re.fullmatch(_BEARER_TOKEN, text, flags):
        return [[text]]
    if re.fullmatch(_JWT, "".join(lines), re.ASCII) and not re.fullmatch(_JWT, lines[0], re.ASCII):
        return [["".join(lines)]]  # A terminal or a mail program has wrapped it.
    access, labelled = (
        re.findall(rf"""(?:{label})({_BEARER_TOKEN})(?=["',;]|[ \t]*$|\s+#)""", text, flags | re.MULTILINE)
        for label in _LABELS
    )
    words = [line for line in lines if re.fullmatch("[!-z|~]+", line) and not line.endswith(":")]
    dotted = [word for word in words if re.fullmatch(_DOTTED, word, re.ASCII)]
    return [access, re.findall(_JWT, text, re.ASCII), labelled, dotted, words, re.findall(_DOTTED, text, re.ASCII)]


def _unwrap(found: re.Match[str]) -> str:
    """Join the lines of a JWT. Only the length of its signature tells whether the next line is a part of it."""
    parts = re.split(r" ?\\?\n", found[0])
    for count, joined in reversed(list(enumerate(accumulate(parts), 1))):
        token = joined.rstrip(".")
        if re.fullmatch(_JWT, token) and len(token.rpartition(".")[2]) in _SIGNATURE_LENGTHS:
            return "\n".join([token, *parts[count:]])
    return found[0]
