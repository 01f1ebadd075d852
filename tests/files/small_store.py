"""Fixtures: a file service over a small store in memory."""

from __future__ import annotations

import pytest

from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles


@pytest.fixture
def store() -> MemoryFiles:
    """A store with three referenced files and an unused one."""
    store = MemoryFiles()
    for name in ("image", "initramfs", "kernel", "unused"):
        store.put(name)
    return store


@pytest.fixture
def setup(store: MemoryFiles) -> FilesSetup:
    """The file service. Files may be of any age, and the clock is reliable."""
    return FilesSetup(store, SetReferences({"image", "initramfs", "kernel"}))
