"""Marks each test with what it needs. That follows from its fixtures, and from the helpers that its file imports."""

from __future__ import annotations

import functools
from types import ModuleType

import pytest

_HELPERS = {
    "booted": {"tests.support.booted.heads", "tests.support.heads.run.Heads", "tests.packaging.conftest.bare"},
    "bus": {"tests.support.private_bus.PrivateBus"},
    "etcd": {"tests.support.etcd.etcd", "tests.support.etcd.one_etcd", "tests.support.etcd_unit.EtcdProcess"},
}


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Add the marks before `-m` selects by them."""
    for item in items:
        fixtures = {_name(one.func) for stack in item._fixtureinfo.name2fixturedefs.values() for one in stack[-1:]}
        used = fixtures | _imported(item.module)
        for mark, helpers in _HELPERS.items():
            if used & helpers:
                item.add_marker(mark)


@functools.cache
def _imported(module: ModuleType) -> set[str]:
    return {_name(value) for value in vars(module).values() if callable(value)}


def _name(helper: object) -> str:
    return f"{getattr(helper, '__module__', '')}.{getattr(helper, '__name__', '')}"
