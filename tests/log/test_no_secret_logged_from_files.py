"""The keys that a head keeps on disk are in no line of its log, at any level, also if they cannot be read."""

from __future__ import annotations

import contextlib
import re
import signal
import threading
from collections.abc import Iterator
from pathlib import Path

from tests.support.daemon import started
from tests.support.head_daemons import HeadDaemon, head

PASSWORD = "hush-0f3a9c"
"""Of the platform's database, in its base.ini; of a URL."""
_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----\n(.*?)-----END", re.DOTALL)


class Watched:
    """A head and all that it has logged."""

    def __init__(self, directory: Path, number: int) -> None:
        base = directory / f"base{number}.ini"
        base.write_text(f"head.uid = {number:032d}\ndatabase.password = {PASSWORD}\nsecret={PASSWORD}\n{PASSWORD}")
        self.head = head(directory, number, "[log]\nlevel = debug\n")
        config = self.head.config
        config.write_text(config.read_text().replace("[head]\n", f"[head]\nbase_ini = {base}\n"))
        self.logged: list[str] = []

    @contextlib.contextmanager
    def runs(self) -> Iterator[HeadDaemon]:
        """The daemon, ready; stopped in order at the end."""
        with started(self.head.config) as daemon:
            self.head.daemon = daemon
            assert daemon.process.stderr is not None
            reading = threading.Thread(target=self.logged.extend, args=(daemon.process.stderr,))  # no pipe fills up
            reading.start()
            try:
                assert daemon.heard() == {"READY": "1"}
                yield self.head
            finally:
                daemon.signal(signal.SIGTERM)
                daemon.process.wait(30)
                reading.join()

    def keys(self) -> set[str]:
        """The lines of the private keys that it has at this moment, its SSH key's too: each alone is too much."""
        files = [self.head.directory / name for name in ("state/ca.key", "state/head.pem", "ssh_key")]
        found = (key for file in files for key in _KEY.findall(file.read_text()))
        return {line for key in found for line in key.split() if len(line) > 16}


async def test_a_key_that_cannot_be_read_is_told_of_and_not_shown(tmp_path: Path) -> None:
    one = Watched(tmp_path, 1)
    with one.runs():
        secrets = one.keys()
    for names in (("state/ca.key", "ssh_key"), ("state/head.pem",)):
        files = {one.head.directory / name: (one.head.directory / name).read_text() for name in names}
        for file, whole in files.items():
            file.write_text(whole.replace("-----END", "x", 1))  # its key is there, and no parser takes it
        one.logged.clear()
        with one.runs() as running:
            assert (await running.ask("POST", "/head/token", {"permissions": ["HeadsRead"]}))[0] < 600
        for file, whole in files.items():
            file.write_text(whole)
        logged = "".join(one.logged)
        assert all(file.name in logged for file in files)
        assert "cannot be used" in logged
        assert [secret for secret in secrets if secret in logged] == []
