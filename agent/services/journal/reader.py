"""Runs journalctl, and parses its entries."""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from typing import Any

import msgspec

from agent.base.api.json_codec import JSON_ERRORS
from agent.base.errors import DependencyFailed, Unavailable
from agent.base.text.advice import Command, Message
from agent.base.text.formatting import strip_colours
from agent.base.threads import JOURNAL_READER
from agent.doctor.support_data import redact_secrets
from agent.log.agent_lines import is_own_line
from agent.log.journal_query import (
    ALL_NAMESPACES,
    CLOSED_DIRECTORY,
    can_read_journal,
    journalctl_environment,
    unit_journal_command,
)
from agent.services.journal.invocations import ENTRY_FIELDS
from agent.web.connections.event_streams import MAX_EVENT_BYTES

LINE_FIELDS = ("MESSAGE", "PRIORITY", "SYSLOG_IDENTIFIER", "UNIT", "_COMM", "_PID", "_SYSTEMD_UNIT", "_TRANSPORT")
_BATCH_BYTES = 2**16
"""A thread and a write for each line would cost more than the line itself."""
_TOO_LONG = "[more than 4096 bytes; journalctl on that head shows them]"


async def read_entries(units: Sequence[str], lines: int, *, user_units: bool) -> list[dict[str, str]]:
    """Return the last entries of units. Raises Unavailable, DependencyFailed."""
    command = unit_journal_command(units, str(lines), follow=False, user_units=user_units)
    try:
        entries = await _read_all(command)
    except DependencyFailed:
        await check_readable(user_units=user_units)
        raise
    if not entries:  # The unit may have no lines, or the agent no permission.
        await check_readable(user_units=user_units)
    return entries


async def read_matching(matches: Sequence[str], lines: int) -> list[dict[str, str]]:
    """Return the last entries with certain fields. Raises DependencyFailed."""
    return await _read_all(["journalctl", ALL_NAMESPACES, f"--lines={lines}", *matches])


async def _read_all(command: Sequence[str]) -> list[dict[str, str]]:
    entries = []
    async with run_journalctl(command, (*LINE_FIELDS, *ENTRY_FIELDS)) as output:
        while batch := await next_entries(output):
            entries += batch
    return entries


async def check_readable(*, user_units: bool) -> None:
    """Raise Unavailable if the agent may read no journal."""
    if not await JOURNAL_READER.run(can_read_journal, user_units=user_units):
        raise Unavailable(
            Message(
                t"there is no journal that the agent may read. Run there as root: "
                t"`{Command(('journalctl', '-n', '5'), root=True)}`. {CLOSED_DIRECTORY}"
            )
        )


@asynccontextmanager
async def run_journalctl(
    command: Sequence[str], fields: Sequence[str] | None = LINE_FIELDS
) -> AsyncIterator[asyncio.StreamReader]:
    """Yield the output of journalctl, which the block reads to its end. None means all fields.

    Raises DependencyFailed.
    """
    selection = [f"--output-fields={','.join(fields)}"] if fields else []
    try:
        process = await asyncio.create_subprocess_exec(
            *command,
            *("--quiet", "--output=json", *selection),
            env=journalctl_environment(),
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.DEVNULL,
            limit=MAX_EVENT_BYTES // 2,
        )
    except OSError as err:
        raise DependencyFailed(f"cannot run journalctl: {err.strerror}") from err
    try:
        assert process.stdout is not None
        yield process.stdout
        if status := await process.wait():
            raise DependencyFailed(f"journalctl ended with status {status}")
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.communicate()


async def next_entries(output: asyncio.StreamReader, timeout: float | None = None) -> list[dict[str, str]]:
    """Return the entries that have arrived, or none at the end. Raises TimeoutError, DependencyFailed."""
    try:
        async with asyncio.timeout(timeout):
            data = await output.read(_BATCH_BYTES)
        if not data:
            return []
        if not data.endswith(b"\n"):
            data += await output.readline()
        return await asyncio.to_thread(list, map(parse_entry, data.splitlines()))
    except (ValueError, *JSON_ERRORS) as err:
        raise DependencyFailed("journalctl printed a line that is too long, or is not JSON") from err


def parse_entry(line: bytes) -> dict[str, str]:
    """The fields of a line of `journalctl --output=json`, as text without colours and secrets.

    Raises ValueError or one of JSON_ERRORS.
    """
    entry = {name: _to_text(value) for name, value in msgspec.json.decode(line, type=dict[str, Any]).items()}
    entry.pop("_CMDLINE", None)  # That of cw-headctl can have any secret.
    if is_own_line(entry):  # The wider patterns would hide names, such as that of an image `turnkey`.
        return {"MESSAGE": "", **entry}
    # Colours go first: one between a key and its value would hide a secret from the search.
    return {**entry, "MESSAGE": redact_secrets(strip_colours(entry.get("MESSAGE", "")))}


def _to_text(value: Any) -> str:
    """A value is text, null if it is long, a list of bytes, or a list of such values (Journal JSON Format)."""
    if value is None:
        return _TOO_LONG
    if not isinstance(value, list):
        return str(value)
    if all(isinstance(item, int) for item in value):
        return bytes(value).decode(errors="replace")
    return "\n".join(map(_to_text, value))
