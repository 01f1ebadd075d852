"""Removes secrets and control characters from what is logged.

The patterns are narrower than those for a support report, because programs match fields such as FILENAME exactly.
"""

from __future__ import annotations

import re

PRIVATE_KEY = (
    r"(-----BEGIN [A-Z0-9 ]*PRIVATE KEY-----)"
    r"(?:(?s:.{,9999}?)(?=-----END [A-Z0-9 ]*PRIVATE KEY-----)|(?:(?:\s|\\[nr])*[A-Za-z0-9+/=]{16,})*)"
)
"""A private key, whole or cut off."""
_SECRET_NAME = "(?:passw(?:or)?d|passphrase|secret|token|api[_-]?key)"
_VALUE = r"""(?:"[^"]+"|'[^']+'|[^\s&]*[^\s&"'`:;,.)])"""
_CREDENTIALS = (
    PRIVATE_KEY,
    # A JSON Web Token, such as a join token. Ours are also found if they are cut off, or joined to another word.
    r"()(?:eyJ(?:hbGci|pc3Mi)|(?<![\w-])eyJ[\w-]{8,}+\.[\w-]{8,}+\.)[\w.-]*",
    # The user and the password in a URL. The password may have an unescaped slash.
    r"(://)(?:[^\s/:\[]*+:(?!\d+/)\S{,256}|[^\s/]+)(?=@)",
)
_LABELLED_SECRETS = (
    r"""(?i)((?:authorization|cookie)["']?\s*[:=]\s*)(?!Bearer TOKEN\b|\s).+""",
    r"(?i)(\bbearer\s+)(?=[a-z]*[\d_-]|[a-z]{16})[\w.~+/=-]+",
    rf"""(?i)({_SECRET_NAME}(?:=|["']: ?(?=["']))){_VALUE}""",
    rf"(--(?:password|secret) ){_VALUE}",
)
"""In both lists, the first group of a pattern is kept."""
_URL = r"://\S+"
_QUERY_VALUE = r"""((?:^|&)(?:[\w.%-]+=(?=[^=&]))?+)[^&]+[^&"'`:;,.)]"""
"""Punctuation after the URL stays, and so does a flag such as `force=1`."""
_CONTROL = r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
"""Control characters, line separators, changes of the writing direction, and bytes that are not UTF-8."""


def mask_secrets(text: str, *, is_filename: bool = False) -> str:
    """Replace tokens, private keys, passwords and the queries of URLs by `***`. `token=1.iso` is a valid filename."""
    for pattern in _CREDENTIALS if is_filename else _CREDENTIALS + _LABELLED_SECRETS:
        text = re.sub(pattern, r"\1***", text)
    return re.sub(_URL, _mask_query, text)


def _mask_query(url: re.Match[str]) -> str:
    path, separator, query = url[0].partition("?")
    return path + separator + re.sub(_QUERY_VALUE, r"\1***", query)


def escape_controls(text: str) -> str:
    """Return one line of valid UTF-8 that a terminal does not interpret."""
    return re.sub(_CONTROL, lambda match: ascii(match[0])[1:-1], text)


def sanitize(text: str) -> str:
    """Return one line without secrets and control characters."""
    return escape_controls(mask_secrets(text))


def sanitize_traceback(text: str) -> str:
    """Sanitize a traceback, and indent it, so that the text of an exception cannot pass for a log line."""
    return "\n".join(f"  {escape_controls(line)}" for line in mask_secrets(text).rstrip("\n").split("\n"))
