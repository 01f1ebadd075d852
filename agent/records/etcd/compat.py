"""Records that the first release wrote to etcd. Their references have only the fields `filename`."""

from typing import Any

from msgspec.structs import replace

from agent.records.etcd.key_layout import StoredRecord
from agent.records.file_references import find_record_references
from agent.records.record import OBJECT_KINDS


def complete_references(kind: str, stored: StoredRecord, body: dict[str, Any]) -> StoredRecord:
    """Return the record with the names in all its texts.

    This is done each time that a record is read, and the stored one stays. A record in today's form has more
    names than fields `filename`, so it costs nothing.
    """
    if kind not in OBJECT_KINDS or len(stored.references) > bytes(stored.body).count(b'"filename"'):
        return stored
    return replace(stored, references=tuple(sorted({*stored.references, *find_record_references(kind, body)})))
