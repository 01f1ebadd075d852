"""A record of the database, its kinds, and a fault in it."""

from enum import StrEnum
from typing import Any

from msgspec import Struct


class Kind(StrEnum):
    """The kinds of records in the database."""

    HEAD = "head"
    IMAGE = "image"
    BOOTCONFIG = "bootconfig"
    REPO = "repo"
    CLUSTER = "cluster"
    VERDICT = "verdict"
    LOCK = "lock"
    TOKEN = "token"
    RELEASE = "release"
    """Names of files that an object had until a short time ago (`agent.files.references.roots.released_names`)."""


OBJECT_KINDS = (Kind.IMAGE, Kind.BOOTCONFIG, Kind.REPO)
"""The kinds whose records can refer to files."""


class Record(Struct, frozen=True):
    """One record of the database. `body` is a JSON object. Each commit gives its records a higher `revision`.

    `name` is unique within the kind. It is None if the kind has no names.
    """

    kind: Kind
    uid: str
    revision: int
    body: dict[str, Any]
    name: str | None = None


class RecordFinding(Struct, frozen=True):
    """A fault in a record that a clean reports and does not change, such as a reference to a missing file."""

    kind: str
    uid: str
    field: str
    target: str
    reason: str
