"""The file store in memory passes the same contract tests as the one on a disk."""

import pytest

from tests.contracts.file_store import FileStoreContract, Link, Put
from tests.support.fakes.memory_files import MemoryFiles


class TestMemoryFiles(FileStoreContract):
    """The contract."""

    @pytest.fixture
    def files(self) -> MemoryFiles:
        return MemoryFiles()

    @pytest.fixture
    def put(self, files: MemoryFiles) -> Put:
        return files.put

    @pytest.fixture
    def link(self, files: MemoryFiles) -> Link:
        return files.link
