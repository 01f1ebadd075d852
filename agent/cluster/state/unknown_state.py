"""Keeps the agent from starting with an empty database beside files that may hold its records."""

from fnmatch import fnmatch
from pathlib import Path

from agent.base.disks.listing import list_entries
from agent.base.errors import Unavailable
from agent.base.text.advice import Message
from agent.base.text.formatting import join_some
from agent.base.text.shell import shell_quote
from agent.records.backup_directory import has_backups

_WITHOUT_RECORDS = (
    *(".*", "*.damaged", "backups", "backups.kept"),
    *("uid", "address", "services.json", "platform.json", "ignored-findings.json", "text-files.json"),
    *("holders.json", "checksums.json", "replaced-files.json", "file-failures.json", "lost-heads.json"),
    *("unused-images.json", "download-dates.json", "pruned", "head-names.json", "logged-findings.json"),
    *("downtimes.json", "upload-readers.json", "unmarked-downloads.json", "*.key", "*.pem", "*.crl", "issued"),
    *("etcd.yaml", "etcd.data", "etcd.begins", "etcd.needs-reload", "etcd.log"),
    *("current", "memberships"),
)
"""The entries of the state directory that need no database. The database itself refuses to start beside backups."""
_PUT_AWAY = ("imported", "*.before-*")
"""Earlier states of the database. Beside backups they need no warning, because the agent then offers a restore."""
_IN_NEW_MEMBERSHIP = (".*", "membership.json", "records.db.part*")
_MAX_NAMES = 10


def check_no_unknown_state(state: Path) -> None:
    """Raise Unavailable if the state directory has more than a first start leaves. Raises OSError. Blocks."""
    unknown = _others(state, _WITHOUT_RECORDS + (_PUT_AWAY if has_backups(state / "backups") else ()))
    for directory in list_entries(state / "memberships"):
        unknown += _others(directory, _IN_NEW_MEMBERSHIP) if directory.is_dir() else [directory]
    if unknown:
        names = join_some([shell_quote(path.relative_to(state)) for path in unknown], _MAX_NAMES)
        raise Unavailable(
            Message(
                t"cannot start with an empty database: {state} has files that may hold records: {names}. Install "
                t"the version that wrote them, or bring back the rest of that state. If one of them was [database] "
                t"path, set that key again. To start empty, move them out of that directory"
            ),
            code="unknown-state",
        )


def _others(directory: Path, patterns: tuple[str, ...]) -> list[Path]:
    """Return the entries that match no pattern, without empty directories."""
    found = (path for path in list_entries(directory) if not any(fnmatch(path.name, pattern) for pattern in patterns))
    return sorted(path for path in found if not path.is_dir() or any(path.iterdir()))
