"""Finds the ID of a token. cw-headctl imports this module, so it uses no library."""

from __future__ import annotations

import base64
import json
import re

TOKEN_ID = re.compile("[0-9a-f]{16}")


def read_token_id(id_or_token: str) -> str:
    """Return the claim `jti` of a token, and any other text as it is. The token is not verified."""
    try:
        payload = id_or_token.split(".")[1]
        token_id = json.loads(base64.urlsafe_b64decode(payload + "=="))["jti"]
    except (LookupError, ValueError, TypeError, RecursionError):
        return id_or_token
    return token_id if isinstance(token_id, str) and TOKEN_ID.fullmatch(token_id) else id_or_token
