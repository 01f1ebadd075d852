"""Finds the one token in a file, whatever is around it: a header, a variable, JSON, or other lines."""

from __future__ import annotations

import re

from agent.base.forms import FormError, decode_text, unquote

MAX_BYTES = 65536
"""Read one byte more than this, so that `find_token` notices a larger file."""

_JWT = r"(?<![\w.-])eyJ[\w-]*\.[\w-]+\.[\w-]+"
_DOTTED = r"(?<![\w./@-])[\w-]+\.[\w-]+\.[\w-]+(?![\w-]|\.\w)"
_BEARER_TOKEN = r"[\w.~+/-]+=*"
_SEPARATOR = r"""["']?[ \t]*[:=]\s*["']?(?:bearer\s+)?"""
_LABELS = (rf"access[_ -]?token{_SEPARATOR}", rf"(?<!refresh[_ -])token{_SEPARATOR}|\bbearer\s+")
"""What comes before a token, the most certain first. The answer to a login also has a refresh token."""


def find_token(content: bytes) -> str:
    """Return the token. Raises FormError, whose text never contains a part of the file."""
    if len(content) > MAX_BYTES:
        raise FormError(f"it is larger than {MAX_BYTES} bytes")
    try:
        text = decode_text(content)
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


def _find_candidates(lines: list[str]) -> list[list[str]]:
    """Return what each way of reading finds, the most certain first."""
    text, flags = "\n".join(lines), re.ASCII | re.IGNORECASE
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
