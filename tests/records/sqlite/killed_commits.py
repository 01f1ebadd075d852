"""Commits records and prints their numbers until the process is killed. Run: python FILE DATABASE."""

import asyncio
import sys
from itertools import count
from pathlib import Path

from agent.records.record import Kind
from agent.records.record_store import Put
from agent.records.sqlite.store import SqliteStore
from tests.support.machine.disks import DISKS

WRITERS = 4


def pair(number: int) -> tuple[Put, Put]:
    """Two records that are committed together."""
    uid = f"{number:032d}"
    body = {"number": number, "text": "x" * (number % 50) * 100}
    return Put(Kind.IMAGE, uid, body, references=[f"a/{number}"]), Put(Kind.REPO, uid, body, references=[f"b/{number}"])


async def commit_for_ever(path: Path) -> None:
    """Print the number of each pair once its commit was answered."""
    async with SqliteStore.open(DISKS, path) as store:
        start = len(await store.list_records(Kind.IMAGE))

        async def write(first: int) -> None:
            for number in count(first, WRITERS):
                await store.commit(*pair(number))
                print(number, flush=True)

        await asyncio.gather(*(write(start + writer) for writer in range(WRITERS)))


if __name__ == "__main__":
    asyncio.run(commit_for_ever(Path(sys.argv[1])))
