"""Checks the database: its file or members, every record, and the references of the records. Changes nothing."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence

from agent.base.errors import AgentError, InvalidValue
from agent.base.text.advice import Message, Text
from agent.database.cleaner import MAX_FINDINGS, DatabaseCleaner
from agent.database.wire import CheckResult
from agent.records.record import Kind, Record, RecordFinding
from agent.records.record_schema import RecordSchema
from agent.records.record_store import RecordStore


class DatabaseChecker:
    """Checks the database."""

    def __init__(self, store: RecordStore, cleaner: DatabaseCleaner, schemas: Mapping[Kind, RecordSchema]) -> None:
        self._store = store
        self._cleaner = cleaner
        self._schemas = schemas

    async def check(self) -> CheckResult:
        """Check everything. Data that cannot be read is a problem in the result."""
        problems: list[Text] = []
        findings, counts = [], {}
        try:
            problems += await self._store.check_integrity()
            for kind in Kind:
                records = await self._store.list_records(kind)
                counts[kind.value] = len(records)
                if kind in self._schemas:
                    findings += await asyncio.to_thread(list, _check_records(self._schemas[kind], records))
            findings += (await self._cleaner.plan()).findings
        except AgentError as err:
            problems.append(err.message)
        texts, steps = list(map(str, problems)), [Message.of(problem).steps for problem in problems]
        return CheckResult(self._store.backend, texts, counts, findings[:MAX_FINDINGS], len(findings), steps)


def _check_records(schema: RecordSchema, records: Sequence[Record]) -> Iterator[RecordFinding]:
    """Yield a finding for each invalid field. Unknown fields are valid: a newer agent may have written them."""
    for record in records:
        known = {name: value for name, value in record.body.items() if name in schema.fields}
        try:
            schema.read_replacement(known, record)
        except InvalidValue as err:
            for fault in err.field_errors:
                yield RecordFinding(record.kind, record.uid, fault.field, "", fault.reason)
