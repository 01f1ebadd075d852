"""A file store that the tests use with the agent's rights instead of root's."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from agent.files.disk.local_store import LocalFileStore
from tests.support.machine.disks import DISKS

AGENT = 65534
"""The user and the group that stand for the agent's."""


@contextmanager
def as_agent() -> Iterator[None]:
    """Take the rights of the agent's user."""
    groups = os.getgroups()
    os.setgroups([])
    os.setegid(AGENT)
    os.seteuid(AGENT)
    try:
        yield
    finally:
        os.seteuid(0)
        os.setegid(0)
        os.setgroups(groups)


@pytest.fixture
def root() -> Iterator[Path]:
    """A store as installed: the agent's group may write, and gets all that is made there. It is not below a 0700."""
    with tempfile.TemporaryDirectory(prefix="files-") as place:
        Path(place).chmod(0o755)
        root = Path(place) / "store"
        root.mkdir()
        os.chown(root, 0, AGENT)
        root.chmod(0o2775)
        yield root


@pytest.fixture
def files(root: Path) -> Iterator[LocalFileStore]:
    """The store."""
    files = LocalFileStore(DISKS, root)
    yield files
    files.close()
