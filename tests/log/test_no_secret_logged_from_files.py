"""The keys that a head keeps on disk are in no line of its log, at any level, also if they cannot be read."""

import re
from pathlib import Path

import pytest

from tests.support.agents.daemon import configure, ready

pytestmark = pytest.mark.release

PASSWORD = "hush-0f3a9c"
"""Of the platform's database, in its base.ini; of a URL."""
_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----\n(.*?)-----END", re.DOTALL)


def keys(directory: Path) -> set[str]:
    """The lines of a head's private keys, its SSH key's too: each alone is too much."""
    files = [directory / name for name in ("state/ca.key", "state/head.pem", "ssh_key")]
    found = (key for file in files for key in _KEY.findall(file.read_text()))
    return {line for key in found for line in key.split() if len(line) > 16}


async def test_a_key_that_cannot_be_read_is_told_of_and_not_shown(tmp_path: Path) -> None:
    base = tmp_path / "base.ini"
    base.write_text(f"head.uid = {1:032d}\ndatabase.password = {PASSWORD}\nsecret={PASSWORD}\n{PASSWORD}")
    config = configure(tmp_path, "[log]\nlevel = debug\n", number=1)
    config.write_text(config.read_text().replace("[head]\n", f"[head]\nbase_ini = {base}\n"))
    with ready(config) as daemon:
        secrets = keys(tmp_path)
        daemon.stop()
    for names in (("state/ca.key", "ssh_key"), ("state/head.pem",)):
        files = {tmp_path / name: (tmp_path / name).read_text() for name in names}
        for file, whole in files.items():
            file.write_text(whole.replace("-----END", "x", 1))  # its key is there, and no parser takes it
        with ready(config) as daemon:
            assert (await daemon.ask("POST", "/head/token", {"permissions": ["HeadsRead"]}))[0] < 600
            _, logged = daemon.stop()
        for file, whole in files.items():
            file.write_text(whole)
        assert all(file.name in logged for file in files)
        assert "cannot be used" in logged
        assert [secret for secret in secrets if secret in logged] == []
