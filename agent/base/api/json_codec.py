"""The two gaps in msgspec's JSON: errors that are not its own, and text that is not Unicode."""

from typing import Any

import msgspec

JSON_ERRORS = (msgspec.MsgspecError, UnicodeError, RecursionError)
"""All that decoding can raise. UnicodeError: a string is not UTF-8. RecursionError: the nesting is too deep."""


def encode_json(value: object) -> bytes:
    """Encode a value whose text may come from outside. A byte that was not UTF-8 is escaped as in the journal."""
    try:
        return msgspec.json.encode(value)
    except UnicodeEncodeError:  # The hook is for msgspec.Raw.
        return msgspec.json.encode(_escape_surrogates(msgspec.to_builtins(value, enc_hook=msgspec.json.decode)))


def _escape_surrogates(value: Any) -> Any:
    if isinstance(value, str):
        return value.encode(errors="backslashreplace").decode()
    if isinstance(value, dict):
        return {_escape_surrogates(key): _escape_surrogates(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_escape_surrogates(item) for item in value]
    return value
