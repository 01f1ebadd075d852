"""The files of the first release in the state directory.

    STATE/
      agent.db, or [database] path    the records with SQLite
      engine.json                     the engine in use; without this file it is SQLite
      etcd-<token>/, copy-<id>.db     the data of the etcd member, and the copy of its records
      ca.pem                          the CA of the whole cluster, with its key
      imported/                       gets the old files when this version has taken them over

Every function blocks, and raises OSError.
"""

import contextlib
import secrets
from pathlib import Path
from typing import Annotated, Literal

import msgspec
from msgspec import Meta, Struct

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.disks import file_presence
from agent.base.disks.durable_files import fsync_path
from agent.base.disks.listing import list_directories, list_entries
from agent.base.errors import Unavailable
from agent.records.sqlite.schema import APPLICATION_ID

DATABASE, ENGINE_FILE, IMPORTED = "agent.db", "engine.json", "imported"
COMPANIONS = ("-wal", "-journal", ".restored")
"""The files beside a database that can have some of its records."""


class OldEngine(Struct, frozen=True, forbid_unknown_fields=True):
    """The content of `engine.json`."""

    engine: Literal["sqlite", "etcd"] = "sqlite"
    cluster: Annotated[str, Meta(pattern=r"^[0-9a-f]*\Z")] = ""
    directory: Annotated[str, Meta(pattern=r"^(etcd-\w+)?\Z")] = ""
    """The data of this head's member. Empty without one."""
    rescuing: bool = False
    endpoints: tuple[str, ...] = ()
    token: str = ""
    peers: dict[str, str] | None = None


def read_engine(state: Path) -> OldEngine:
    """Read `engine.json`. Raises Unavailable if it is not what the first release wrote."""
    path = state / ENGINE_FILE
    try:
        return msgspec.json.decode(path.read_bytes(), type=OldEngine)
    except FileNotFoundError:
        return OldEngine()
    except JSON_ERRORS as err:
        raise Unavailable(
            f"cannot import the earlier version's state: {path} says where the records are, and it is not valid: "
            f"{str(err)[:100]}. Restore it from a copy. Nothing was changed",
            code="unknown-state",
        ) from err


def is_old_database(path: Path) -> bool:
    """Return whether the file is a database with the schema of the first release."""
    with contextlib.suppress(OSError):
        if path.is_file():
            with path.open("rb") as file:
                header = file.read(72)  # user_version and application_id: https://sqlite.org/fileformat.html
            return (int.from_bytes(header[60:64]), int.from_bytes(header[68:])) == (1, APPLICATION_ID)
    return False


def database_files(path: Path) -> list[Path]:
    """Return a database and the files that SQLite keeps beside it, the database last."""
    return [path.with_name(path.name + suffix) for suffix in (*COMPANIONS, "-shm", "")]


def engine_files(state: Path) -> list[Path]:
    """Return the files of etcd, `engine.json` last."""
    found = [*list_directories(state, "etcd-*"), *list_entries(state, "copy-*.db"), state / "etcd-ca.pem"]
    return [*(path for path in sorted(found) if ".before-" not in path.name), state / ENGINE_FILE]


def put_away(state: Path, path: Path) -> None:
    """Move an old file to `imported/`, if it exists.

    The agent cannot write outside its state directory. For a file there, `imported/` gets a link to it.
    """
    if not file_presence.lexists(path) or is_put_away(state, path):
        return
    (state / IMPORTED).mkdir(mode=0o700, exist_ok=True)
    target = state / IMPORTED / path.name
    if file_presence.lexists(target):  # An earlier import has left it.
        target.rename(f"{target}.{secrets.token_hex(4)}")
    if path.is_relative_to(state):
        path.rename(target)
    else:
        target.symlink_to(path)
    fsync_path(target.parent)
    fsync_path(state)


def is_put_away(state: Path, path: Path) -> bool:
    """Return whether `put_away` has noted this file outside the state directory."""
    link = state / IMPORTED / path.name
    return not path.is_relative_to(state) and link.is_symlink() and link.readlink() == path
