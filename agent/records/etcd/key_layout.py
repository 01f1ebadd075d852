"""The keys in etcd.

    ROOT/current                                   the generation of records in use (GenerationInfo)
    ROOT/restoring                                 the restore that began last; only that one may finish
    ROOT/commit/<head uid>                         the last commit of each head; the newest is the newest change
    ROOT/generation/<name>/record/<kind>/<uid>     a record
    ROOT/generation/<name>/name/<kind>/<name>      the uid of the record with that name

A restore writes all records into a new generation, and then one write to `current` makes it the one in use.
"""

from typing import Annotated, Any, NamedTuple

import msgspec

from agent.records.etcd.messages import prefix_end

ROOT = "/clusterware-head-agent/"


class GenerationInfo(msgspec.Struct, frozen=True):
    """The generation in use. Revisions of records are etcd's revision plus `base`.

    `base` is the last revision of the engine that had the records before. So revisions grow when records move to etcd.
    """

    generation: str = "first"
    base: Annotated[int, msgspec.Meta(ge=0, lt=2**62)] = 0
    """The copy on disk stores revisions in 64 bits."""


class StoredRecord(msgspec.Struct, frozen=True):
    """The value of a record's key. `body` stays JSON until it is read."""

    body: msgspec.Raw
    name: str | None = None
    references: tuple[str, ...] = ()


class RecordKey(NamedTuple):
    """The key of a record. `kind` may be one that only newer agents know."""

    kind: str
    uid: str


class NameKey(NamedTuple):
    """The key that makes a name unique within its kind."""

    kind: str
    name: str


Key = RecordKey | NameKey


class KeyLayout:
    """The keys under one root."""

    def __init__(self, root: str = ROOT) -> None:
        self._generations_prefix = f"{root}generation/".encode()
        self._commits_prefix = f"{root}commit/".encode()
        self.generation_info_key = f"{root}current".encode()
        self.restore_key = f"{root}restoring".encode()
        self.full_range = _prefix_range(root.encode())
        self.commits_range = _prefix_range(self._commits_prefix)

    def commit_key(self, owner: str) -> bytes:
        """Return the key of a head's last commit."""
        return self._commits_prefix + owner.encode()

    def generation_range(self, name: str) -> tuple[bytes, bytes]:
        """Return the range of a generation."""
        return _prefix_range(self._generation_prefix(name))

    def other_generations(self, name: str) -> tuple[tuple[bytes, bytes], tuple[bytes, bytes]]:
        """Return the two ranges before and after a generation."""
        (begin, end), (first, last) = _prefix_range(self._generations_prefix), self.generation_range(name)
        return (begin, first), (last, end)

    def encode_key(self, generation: str, key: Key) -> bytes:
        """Return the key in etcd."""
        table = "record" if isinstance(key, RecordKey) else "name"
        return self._generation_prefix(generation) + f"{table}/{key.kind}/{key[1]}".encode()

    def parse_key(self, generation: str, key: bytes) -> Key | None:
        """Return the record or name that a key of this generation is for. None for other keys."""
        prefix = self._generation_prefix(generation)
        if not key.startswith(prefix):
            return None
        table, _, rest = key[len(prefix) :].decode(errors="backslashreplace").partition("/")
        kind, _, last = rest.partition("/")
        return RecordKey(kind, last) if table == "record" else NameKey(kind, last)

    def _generation_prefix(self, generation: str) -> bytes:
        return self._generations_prefix + generation.encode() + b"/"


def encode_record(body: dict[str, Any], name: str | None, references: tuple[str, ...]) -> bytes:
    """Return the value of a record's key."""
    return msgspec.json.encode(StoredRecord(msgspec.Raw(msgspec.json.encode(body)), name, references))


def _prefix_range(prefix: bytes) -> tuple[bytes, bytes]:
    return prefix, prefix_end(prefix)
