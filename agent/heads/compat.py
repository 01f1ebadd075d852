"""Three retired fields of a head's record.

A stored record may have them. A head of 0.16.0 also shows them, and a program may send such an answer to this head.
"""

from __future__ import annotations

from agent.records.record_schema import Body

_RETIRED_FIELDS = ("generation", "edition", "joined_with")


def drop_retired_fields(body: Body) -> Body:
    """Return a record, or the body of a request, without those fields."""
    return {name: value for name, value in body.items() if name not in _RETIRED_FIELDS}
