"""The first release kept no records of its tokens. They are valid, but only their ids can revoke them."""

import contextlib
from datetime import UTC, datetime, timedelta
from pathlib import Path

from agent.base.disks.listing import list_entries
from agent.compat import old_files

_MAX_LIFESPAN = timedelta(days=366)


def find_unlisted_tokens_end(state: Path) -> datetime | None:
    """Return when the last of those tokens expires at the latest. None if that release has not run here. Blocks."""
    imported = state / old_files.IMPORTED
    with contextlib.suppress(OSError):
        # After an upgrade by the second release, only its backup tells. The directory outlives that.
        if not imported.exists() and any(map(old_files.is_old_database, list_entries(state / "backups", "*.db"))):
            imported.mkdir(mode=0o700)
        return datetime.fromtimestamp(imported.stat().st_mtime, UTC) + _MAX_LIFESPAN
    return None
