"""Booted heads that the cases share. Each case uses names of its own, and removes what it changed for all."""

from collections.abc import Iterator

import pytest

from tests.support.booted.own_files import OWN_STORE
from tests.support.booted.unit_files import UnitFiles, unit_files
from tests.support.heads import Head, Heads


@pytest.fixture(scope="session")
def store(heads: Heads) -> Iterator[Head]:
    """A head whose file store is an ext4 disk of its own, as `mkfs` leaves it, with the agent running."""
    head = heads.boot("store", store_disk="ext4")
    head.start_agent(OWN_STORE)
    yield head
    heads.shut_down(head)


@pytest.fixture
def units(head: Head) -> Iterator[UnitFiles]:
    """The services of a test, on the head of its module."""
    with unit_files(head) as files:
        yield files
