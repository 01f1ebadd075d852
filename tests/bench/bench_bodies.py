"""What a large body costs the agent, on each route that takes one."""

import asyncio
import itertools
import re
import tempfile
from collections.abc import Iterable, Iterator
from io import BytesIO
from pathlib import Path

from agent.config import Config
from agent.database.wire import FORMAT
from agent.peers.messages import MAX_LIST_RESPONSE_BYTES
from agent.web.request.plans import PLAN_OF_FILES_FACTOR
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY
from tests.support.agents.daemon import WITHOUT_SERVICES, configure, ready
from tests.support.web.http import client

PLAN_BYTES = 2**16 if IS_TINY else PLAN_OF_FILES_FACTOR * Config().api.max_body
LOAD_BYTES = 2**16 if IS_TINY else MAX_LIST_RESPONSE_BYTES
REMOVE = "POST /head/files/remove"
EMPTY_TRASH = "POST /head/files/empty-trash"
LOAD = "POST /database/load?dry_run=1"
RESTORE = "PUT /database/restore/b.db"
SAVED = b'{"saved":{"format":"%s","version":1,"records":[' % FORMAT.encode()

Case = tuple[str, str, bytes, int]
"""The request, the name of its body, the body, and the expected status."""


def fill(size: int, start: bytes, entry: bytes, end: bytes) -> bytes:
    """Return a body of `size` bytes with as many entries as fit. They are numbered if `entry` has a format for it."""
    is_numbered = b"%" in entry
    count = (size - len(start) - len(end)) // len(entry % 0 if is_numbered else entry)
    entries = b"".join(entry % number for number in range(count)) if is_numbered else entry * count
    return (start + entries + end).ljust(size)


def plan_cases() -> Iterator[Case]:
    """Yield the wrong plans."""
    for request, field in ((REMOVE, b"modified"), (EMPTY_TRASH, b"slot")):
        entry = b'{"filename":"f%07d","' + field + b'":"2025-01-01T00:00:00Z"},'
        last = entry[:-1] % 0
        yield request, "empty lists", fill(PLAN_BYTES, b'{"plan":[', b"[],", b"[]]}"), 422
        yield request, "wrong last entry", fill(PLAN_BYTES, b'{"plan":[', entry, b"1]}"), 422
        yield request, "broken end", fill(PLAN_BYTES, b'{"plan":[', entry, b"]"), 400
        yield request, "a second plan", fill(PLAN_BYTES, b'{"plan":[', entry, last + b'],"plan":[]}'), 400
    yield REMOVE, "unknown fields", fill(PLAN_BYTES, b"{", b'"%07d":1,', b'"a":1}'), 422
    yield REMOVE, "repeated fields", fill(PLAN_BYTES, b"{", b'"filenames":[],', b'"filenames":["a"]}'), 400
    yield REMOVE, "wrong last name", fill(PLAN_BYTES, b'{"filenames":[', b'"images/%07d.img",', b"1]}"), 422
    yield REMOVE, "wrong last of tiny names", fill(PLAN_BYTES, b'{"filenames":[', b'"%06x",', b"1]}"), 422


def load_cases() -> Iterator[Case]:
    """Yield the wrong documents and backups."""
    record = b'{"kind":"repo","uid":"%032d","body":{"name":"r","urls":['
    lists = record + b"[]," * (LOAD_BYTES // 300) + b"[]]}},"
    last = record % 0 + b"1]}}]}}"
    refused = 422 if IS_TINY else 413
    yield LOAD, "empty lists", fill(LOAD_BYTES, SAVED, b"[],", b"[]]}}"), 422
    yield LOAD, "one record of lists", fill(LOAD_BYTES, SAVED + record % 0, b"[],", b"[]]}}]}}"), 422
    yield LOAD, "many records of lists", fill(LOAD_BYTES, SAVED, lists, last), refused
    yield LOAD, "fewer records of lists", fill(LOAD_BYTES // 4, SAVED, lists, last).ljust(LOAD_BYTES), 422
    for name, value in (("valid lists", b"[],"), ("valid nested lists", b"[" * 100 + b"]" * 100 + b",")):
        valid = record.replace(b"urls", b"x") + value * (LOAD_BYTES // 66 // len(value)) + b"[]]}},"
        yield LOAD, f"{name} before a wrong record", fill(LOAD_BYTES // 4, SAVED, valid, last), 422
    yield LOAD, "wrong last of tiny records", fill(LOAD_BYTES, SAVED, record + b"]}},", b"1]}}"), 422
    yield LOAD, "tiny wrong records", fill(LOAD_BYTES, SAVED, record + b"1]}},", last), refused
    yield LOAD, "long unknown field", fill(LOAD_BYTES, b'{"', b"x", b'":1}'), 422
    yield RESTORE, "zeros", bytes(LOAD_BYTES), 422


def baseline_cases() -> Iterable[Case]:
    """Return right bodies of the same size, which change nothing."""
    entry = b'{"filename":"f%07d","slot":"2025-01-01T00:00:00Z"},'
    return [
        (EMPTY_TRASH, "baseline of a right plan", fill(PLAN_BYTES, b'{"plan":[', entry, entry[:-1] % 0 + b"]}"), 200),
        (LOAD, "baseline of spaces", (SAVED + b"]}}").ljust(LOAD_BYTES), 200),
    ]


def peak_memory(pid: int) -> float:
    """Return the most resident memory that a process has had, in MiB."""
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


async def measure(case: Case, place: Path) -> None:
    """Send a body to a new agent, so that no earlier peak hides its memory."""
    request, name, body, status = case
    with ready(configure(place), program=WITHOUT_SERVICES) as head:
        pid = head.process.pid
        async with client(head.unix) as http:
            began = processor_time(pid)
            before = peak_memory(pid)
            method, path = request.split()
            async with http.request(method, path, data=BytesIO(body)) as answer:
                text = await answer.text()
            seconds = processor_time(pid) - began
            grown = peak_memory(pid) - before
    assert answer.status == status, f"{request}, {name}: {answer.status} {text[:300]}"
    print(f"{request}, {name}: {seconds:.2f} s of CPU time, {grown:.0f} MiB more")


def main() -> None:
    """Measure each body."""
    for case in itertools.chain(baseline_cases(), plan_cases(), load_cases()):
        with tempfile.TemporaryDirectory() as directory:
            asyncio.run(measure(case, Path(directory)))


if __name__ == "__main__":
    main()
