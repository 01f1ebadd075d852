"""Replacing all records at once.

The new records are written as a new generation, and then one transaction makes it the one in use. If this is
interrupted, all heads have the old records or all have the new ones. The next restore removes the remains.
"""

import secrets
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import msgspec
import structlog

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import AgentError, Conflict, Unavailable
from agent.base.text.advice import Worded
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.errors import QuotaExceeded
from agent.records.etcd.key_layout import GenerationInfo, Key, KeyLayout, NameKey, RecordKey, encode_record
from agent.records.etcd.messages import RequestBody, compare_mod_revision, compare_value, delete_op, put_op
from agent.records.sqlite.archive import ArchivedRecord

log = structlog.get_logger()

_MAX_OPERATIONS = 100
"""Writes in one transaction. etcd's default limit is 128."""
_MAX_BYTES = 2**20
"""Approximate bytes in one transaction. etcd's default limit is 1.5 MiB."""


async def replace_all_records(
    client: EtcdClient,
    layout: KeyLayout,
    rows: Iterable[ArchivedRecord],
    base: int | None = None,
    unless: Sequence[RequestBody] = (),
) -> int:
    """Replace all records with `rows`. Returns etcd's revision of the change.

    `base` is the new `GenerationInfo.base`. None keeps the present one. `unless`: compares that must hold at the
    moment of the change. Raises Conflict if they do not, or if another restore began; then nothing has changed.
    """
    restore_id = secrets.token_hex(8)
    clearing, filling = f"{restore_id} clears".encode(), f"{restore_id} fills".encode()
    # From now on no other restore can finish, and no late write of an earlier restore can succeed.
    await client.txn([], [put_op(layout.restore_key, clearing)])
    former, info_revision, _ = await read_generation_info(client, layout)
    current = GenerationInfo(restore_id, former.base if base is None else base)
    drops = [delete_op(*part) for part in layout.other_generations(former.generation)]
    await _write_if_marker(client, layout, clearing, drops)
    await _write_if_marker(client, layout, clearing, [put_op(layout.restore_key, filling)], becomes=filling)
    for batch in _batches(layout, current.generation, rows):
        await _write_if_marker(client, layout, filling, batch)
    conditions = [
        compare_value(layout.restore_key, filling),
        compare_mod_revision(layout.generation_info_key, info_revision),
        *unless,
    ]
    switch = [
        put_op(layout.generation_info_key, msgspec.json.encode(current)),
        put_op(layout.commit_key("restore"), restore_id.encode()),  # Heads look there for the newest change.
        delete_op(layout.restore_key),
    ]
    refusal: AgentError = _concurrent_restore_error()
    try:
        succeeded = (await client.txn(conditions, switch)).succeeded
    except QuotaExceeded as err:  # etcd also answers this to the write that fills it, although it executes that write.
        succeeded, refusal = False, err
    found, revision, _ = await read_generation_info(client, layout)
    if not succeeded and found != current:
        raise refusal
    try:
        await client.txn(
            # A later restore may have begun, or even finished.
            [compare_mod_revision(layout.generation_info_key, revision), compare_mod_revision(layout.restore_key, 0)],
            [delete_op(*part) for part in layout.other_generations(found.generation)],
        )
    except AgentError as err:
        log.warning("Former records not removed from etcd", reason=Worded(err.message))
    return revision


async def read_generation_info(
    client: EtcdClient, layout: KeyLayout, **options: Any
) -> tuple[GenerationInfo, int, int]:
    """Return the generation in use, the revision of its key, and etcd's present revision. Raises Unavailable."""
    found = await client.range(layout.generation_info_key, **options)
    if not found.kvs:
        return GenerationInfo(), 0, found.header.revision
    try:
        info = msgspec.json.decode(found.kvs[0].value, type=GenerationInfo)
    except JSON_ERRORS as err:
        where = layout.generation_info_key.decode()
        raise Unavailable(f"{where} in etcd is not what this agent wrote: restore its value") from err
    return info, found.kvs[0].mod_revision, found.header.revision


async def _write_if_marker(
    client: EtcdClient, layout: KeyLayout, marker: bytes, operations: list[RequestBody], becomes: bytes | None = None
) -> None:
    """Execute the operations if `restore_key` is `marker`. `becomes`: the value that they give it."""
    if (await client.txn([compare_value(layout.restore_key, marker)], operations)).succeeded:
        return
    found = (await client.range(layout.restore_key)).kvs
    if becomes is None or not found or found[0].value != becomes:
        raise _concurrent_restore_error()


def _concurrent_restore_error() -> Conflict:
    reason = "records changed during the restore, so nothing was restored. Repeat the restore"
    return Conflict(reason, code="overtaken")


def _batches(layout: KeyLayout, generation: str, rows: Iterable[ArchivedRecord]) -> Iterator[list[RequestBody]]:
    batch: list[RequestBody] = []
    size = 0
    for key, value in _key_values(rows):
        if batch and (len(batch) == _MAX_OPERATIONS or size + len(value) > _MAX_BYTES):
            yield batch
            batch, size = [], 0
        batch.append(put_op(layout.encode_key(generation, key), value))
        size += len(value)
    if batch:
        yield batch


def _key_values(rows: Iterable[ArchivedRecord]) -> Iterator[tuple[Key, bytes]]:
    for row in rows:
        record = row.record
        yield RecordKey(record.kind, record.uid), encode_record(record.body, record.name, row.references)
        if record.name is not None:
            yield NameKey(record.kind, record.name), record.uid.encode()
