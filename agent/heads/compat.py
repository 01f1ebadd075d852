"""Three retired fields of a head's record, which a stored one may still have."""

from agent.records.record_schema import Body

_RETIRED_FIELDS = ("generation", "edition", "joined_with")


def drop_retired_fields(body: Body) -> Body:
    """Return a record without those fields."""
    return {name: value for name, value in body.items() if name not in _RETIRED_FIELDS}
