"""Finds the ID of a token. cw-headctl imports this module, so it uses no library."""

import base64
import json
import re

TOKEN_ID = re.compile("[0-9a-f]{16}")

_MAX_MISTYPED_ID = 32
"""Characters. Each of the three parts of a token is longer."""


def may_be_token(id_or_token: str) -> bool:
    """Return whether the text is too long for an id. Then it is secret, even if it is a damaged token."""
    return len(id_or_token) > _MAX_MISTYPED_ID


def read_token_id(token: str) -> str | None:
    """Return the claim `jti` of a token, or None if it has no valid one. The token is not verified."""
    try:
        payload = token.split(".")[1]
        token_id = json.loads(base64.urlsafe_b64decode(payload + "=="))["jti"]
    except LookupError, ValueError, TypeError, RecursionError:
        return None
    return token_id if isinstance(token_id, str) and TOKEN_ID.fullmatch(token_id) else None
