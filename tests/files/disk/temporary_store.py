"""Fixtures for a file store in a temporary directory."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from agent.files.disk.local_store import LocalFileStore
from tests.support.machine.disks import DISKS


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """An empty store."""
    root = tmp_path / "store"
    root.mkdir()
    return root


@contextmanager
def opened(root: Path) -> Iterator[LocalFileStore]:
    """The store on a directory."""
    files = LocalFileStore(DISKS, root)
    try:
        yield files
    finally:
        files.close()


@pytest.fixture
def files(root: Path) -> Iterator[LocalFileStore]:
    """The store."""
    with opened(root) as files:
        yield files
