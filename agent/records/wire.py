"""What the answers of several features say about the records. cw-headctl imports this module."""

from msgspec import Struct


class Backup(Struct, frozen=True):
    """One backup. Its `name` sorts by time, `made` is RFC 3339 UTC. `path` is empty for backups of other heads."""

    name: str
    bytes: int
    made: str
    path: str
    kept_until: str | None = None
    """Newer backups do not replace it before this time."""
