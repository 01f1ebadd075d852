"""Reads the token in a file: alone on a line, after `Bearer` or `TOKEN=`, or in the JSON response to a login."""

import re
import shlex

from agent.base.text.forms import FormError, decode_text

MAX_BYTES = 65536
"""Read one byte more than this, so that `find_token` notices a larger file."""

_TOKEN = r"[\w.~+/-]+=*"
"""As in RFC 6750."""
_TOKEN_CHARACTERS = "A-Za-z0-9._~+/=-"
"""The same characters, as a set for both `re` and `tr`."""
_COMMENT = re.compile(r"^[ \t]*[#;].*", re.MULTILINE)
_VALUE = rf"(?:bearer[ \t]+)?({_TOKEN})"
_FLAGS = re.ASCII | re.IGNORECASE | re.MULTILINE
_JWT = re.compile(rf"(?<![\w.-])eyJ[\w-]*\.[\w-]+\.{_TOKEN}", re.ASCII)
"""It counts under any name: the platform does not document the keys of its response."""
_REFRESH_TOKEN = re.compile(rf"""refresh(?:[_ -]?token)?["']?[ \t]*(?::\s*|=[ \t]*)["']?{_VALUE}""", _FLAGS)
_ON_A_LINE = re.compile(
    rf"""^[ \t]*
    (?:export[ \t]+)?
    (?!(?-i:[A-Z\d_]+|[a-z_]+)=\s*$)  # No empty variable.
    (?:(?:\w*token|authorization)[ \t]*[:=][ \t]*)?
    ["']?{_VALUE}["']?
    [ \t\r;\\]*  # With the backslash, a wrapped token counts as several, and is refused.
    (?:[ \t]\#.*)?$
    """,
    _FLAGS | re.VERBOSE,
)


def find_token(content: bytes) -> str:
    """Return the token. Raises FormError, whose text never contains a part of the file."""
    if len(content) > MAX_BYTES:
        raise FormError(f"it is larger than {MAX_BYTES} bytes")
    text = _REFRESH_TOKEN.sub("*", _COMMENT.sub("", decode_text(content)))
    jwts: list[str] = _JWT.findall(text)
    if re.match(r"[\s[]*\{", text):
        tokens = set(_find_in_json("access[_-]?token", text) or jwts or _find_in_json("token", text))
    else:
        tokens = {*jwts, *_ON_A_LINE.findall(text)}  # Neither wins, because either may be another server's secret.
    if not tokens:
        raise FormError("it has no token" if content.strip() else "it is empty")
    if len(tokens) > 1:
        raise FormError(f"it has {len(tokens)} tokens, and must have one, on one line")
    return tokens.pop()


def _find_in_json(key: str, text: str) -> list[str]:
    return re.findall(rf'"{key}"\s*:\s*"{_VALUE}"', text, _FLAGS)


def format_extraction(path: str, content: bytes, token: str) -> str:
    """Return a shell pipeline that prints the `token` from the file with this content, and does not contain it."""
    file = shlex.quote(path)
    if content.rstrip(b"\n") == token.encode():
        return f"cat {file}"
    start = re.sub(f"[^{_TOKEN_CHARACTERS}]", "", content.decode("latin-1")).index(token)
    return f"tr -dc '{_TOKEN_CHARACTERS}' < {file} | cut -b {start + 1}-{start + len(token)}"
