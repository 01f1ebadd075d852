"""Faults of the journal. The agent has a /run of its own, in which the test plays journald."""

import asyncio
import shlex
import socket
import sys
from contextlib import closing
from pathlib import Path

import pytest

from agent.log import journald
from tests.faults.checks import Work, is_named, is_well, rest_works
from tests.faults.heads import Head, Site
from tests.support.waiting import wait_for

pytestmark = [pytest.mark.bus, pytest.mark.root, pytest.mark.release]


class Journal:
    """The socket of journald."""

    def __init__(self, path: Path) -> None:
        self.lines: list[bytes] = []
        self._path = path
        self.listen()

    def listen(self) -> None:
        self._path.unlink(missing_ok=True)
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(self._path))
        self.resume()

    def resume(self) -> None:
        asyncio.get_running_loop().add_reader(self._socket, lambda: self.lines.append(self._socket.recv(2**16)))

    def pause(self) -> None:
        asyncio.get_running_loop().remove_reader(self._socket)

    def close(self) -> None:
        self.pause()
        self._socket.close()

    async def has_all_changes_of(self, head: Head) -> None:
        count = len(await head.daemon.data("GET", "/images"))
        await wait_for(lambda: sum(b"\nROUTE=/images\n" in b"\n" + line for line in self.lines) == count)


@pytest.fixture
async def journal(site: Site) -> Journal:
    path = site.directory / journald.SOCKET.removeprefix("/")
    path.parent.mkdir(parents=True)
    return site.stack.enter_context(closing(Journal(path)))


@pytest.fixture
async def head(site: Site, journal: Journal) -> Head:
    python = site.directory / "python"
    inner = ["sh", "-ec", 'mount --no-mtab --bind "$0" /run; exec "$@"', str(site.directory / "run"), sys.executable]
    python.write_text(f'#!/bin/sh\nexec unshare --mount {shlex.join(inner)} "$@"\n')
    python.chmod(0o755)
    one = await site.start("[log]\nformat = journal\n", python=python)
    one.journal = journal.lines
    await is_well(one)
    return one


def everything(head: Head) -> list[Work]:
    return [head.writes_records, head.controls_services, head.lists_files, head.gives_metrics]


async def test_the_journal_is_gone(head: Head, journal: Journal) -> None:
    journal.close()
    await is_named(head, "systemd-journald does not answer", "systemctl restart systemd-journald")
    await rest_works(head, everything(head))

    journal.listen()
    await is_well(head)
    await journal.has_all_changes_of(head)


async def test_the_journal_hangs(head: Head, journal: Journal) -> None:
    journal.pause()
    await is_named(head, "systemd-journald does not answer", "systemctl restart systemd-journald")
    await rest_works(head, everything(head))

    journal.resume()
    await is_well(head)
    await journal.has_all_changes_of(head)


async def test_the_journal_is_slow(head: Head, journal: Journal) -> None:
    async def stall() -> None:
        journal.pause()
        await asyncio.gather(head.site.skip(3), *(work() for work in everything(head)))
        assert await head.problems() == []
        journal.resume()
        await journal.has_all_changes_of(head)

    # The agent's probe looks for its answer in real time. Time that is skipped between the stalls would outrun it.
    await rest_works(head, [stall], pause=0)
    await is_well(head)
