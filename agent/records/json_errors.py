"""What msgspec raises for bytes that are not the expected JSON."""

from __future__ import annotations

import msgspec

JSON_ERRORS = (msgspec.MsgspecError, UnicodeDecodeError, RecursionError)
"""Deep nesting raises RecursionError, also in a field that the decoder skips."""
