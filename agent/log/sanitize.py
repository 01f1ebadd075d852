"""Removes secrets and control characters from what is logged.

The patterns are narrower than those for a support report, because programs match fields such as FILENAME exactly.
"""

import re
import sys
import threading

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
    r"""(?i)((?:authorization|cookie)["']?\s*[:=]\s*)(?!Bearer <token>|\s).+""",
    r"(?i)(\bbearer\s+)(?=[a-z]*[\d_-]|[a-z]{16})[\w.~+/=-]+",
    rf"""(?i)({_SECRET_NAME}(?:=|["']: ?(?=["']))){_VALUE}""",
    rf"(--(?:password|secret) ){_VALUE}",
)
"""In both lists, the first group of a pattern is kept."""
_URL = r"://\S+"
_PUNCTUATION = "\"'`:;,.)"
"""What may follow a URL in a sentence."""
_CONTROL = r"[\x00-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
"""Control characters, line separators, changes of the writing direction, and bytes that are not UTF-8."""


def mask_secrets(text: str, *, is_filename: bool = False) -> str:
    """Replace tokens, private keys, passwords and the queries of URLs by `***`. `token=1.iso` is a valid filename."""
    for pattern in _CREDENTIALS if is_filename else _CREDENTIALS + _LABELLED_SECRETS:
        text = re.sub(pattern, r"\1***", text)
    return mask_queries(text)


def mask_queries(text: str, url: str = _URL) -> str:
    """Mask the query of each URL that the pattern `url` finds, except for the names of its parameters."""
    return re.sub(url, _mask_query, text)


def _mask_query(url: re.Match[str]) -> str:
    bare = url[0].rstrip(_PUNCTUATION)
    path, separator, query = bare.partition("?")
    return path + separator + "&".join(map(_mask_parameter, query.split("&"))) + url[0][len(bare) :]


def _mask_parameter(parameter: str) -> str:
    name, _, value = parameter.partition("=")
    if not parameter or value in ("0", "1"):  # Advice has flags, such as force=1.
        return parameter
    has_name = bool(value) and not value.startswith("=")  # Base64 may end with equal signs.
    return f"{name}=***" if has_name else "***"


def escape_controls(text: str) -> str:
    """Return one line of valid UTF-8 that a terminal does not interpret."""
    return re.sub(_CONTROL, lambda match: ascii(match[0])[1:-1], text)


def sanitize_lines(text: str) -> str:
    """Sanitize a text such as a traceback. Its further lines are indented, so that none passes for a log line."""
    return "\n  ".join(map(escape_controls, mask_secrets(text).rstrip("\n").split("\n")))


def print_sanitized(text: str) -> None:
    """Print to standard error, which may be the journal."""
    print(sanitize_lines(text), file=sys.stderr)


def sanitize_uncaught_exceptions() -> None:
    """Sanitize the tracebacks that Python prints when an exception ends the process or a thread."""
    sys.excepthook = lambda _type, error, _traceback: _print_exception(error)
    threading.excepthook = lambda arguments: _print_exception(arguments.exc_value)


def _print_exception(error: BaseException | None) -> None:
    import traceback  # It would slow down every command.

    if error is not None and not isinstance(error, SystemExit):
        print_sanitized("".join(traceback.format_exception(error)))
