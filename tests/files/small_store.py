"""A file service over a small store in memory."""

import pytest

from agent.records.record import Kind, Record
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles

BINARY = b"hsqs\0"
HOUR = 3600.0
URL = "http://head1/store"


def make_site(text: str, *files: str, path: str = "ks/node.ks") -> FilesSetup:
    """A boot configuration names the text."""
    store = MemoryFiles()
    store.put(path, text.encode())
    for name in files:
        store.put(name, BINARY)
    boot = Record(Kind.BOOTCONFIG, "b" * 32, 1, {"cmdline": f"inst.ks={URL}/{path}"}, "boot")
    return FilesSetup(store, SetReferences(others=[boot]))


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
