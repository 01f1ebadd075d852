"""Heads without the agent, and packages of the agent: previous, present and next version."""

import itertools
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.booted import packages
from tests.support.heads import Head, Heads, Host

_NUMBERS = itertools.count(1)


@pytest.fixture(scope="session")
def bare() -> Iterator[Heads]:
    """Start a run of heads without the agent. They have the dependencies of the package."""
    with Heads(installed=False) as run:
        yield run


@pytest.fixture(scope="session")
def client(bare: Heads) -> Host:
    """Another machine on the network of the heads."""
    return bare.host("client")


@pytest.fixture
def boot(bare: Heads) -> Iterator[Callable[[], Head]]:
    """Return a function that boots a new head for this test."""
    made: list[Head] = []

    def boot(shared=()) -> Head:
        made.append(bare.boot(f"bare{next(_NUMBERS)}", shared=shared))
        return made[-1]

    yield boot
    for head in made:
        head.crash()  # There are no coverage data to wait for.
    bare.shut_down_all(made)


@pytest.fixture(scope="module")
def shared(bare: Heads) -> Iterator[Head]:
    """A head for all tests of a module. Each test removes the package again."""
    head = bare.boot(f"shared{next(_NUMBERS)}")
    yield head
    head.crash()
    bare.shut_down_all([head])


@pytest.fixture(scope="session")
def current() -> Path:
    """The package of this checkout."""
    return packages.current()


@pytest.fixture(scope="session")
def previous() -> Path:
    """The package of the previous version."""
    return packages.previous()


@pytest.fixture(scope="session")
def following() -> Path:
    """The package of an invented next version, with a new database schema and heartbeat protocol."""
    return packages.following()
