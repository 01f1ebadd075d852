"""Marks each test with what it needs. That follows from its fixtures, and from the helpers that its file imports."""

from __future__ import annotations

import functools
from types import ModuleType

import pytest

_HELPERS = {
    "booted": {"tests.support.booted.heads", "tests.support.heads.run.Heads", "tests.packaging.conftest.bare"},
    "bus": {"tests.support.private_bus.PrivateBus"},
    "etcd": {
        "tests.support.cluster_heads.cluster_heads",
        "tests.support.etcd.etcd",
        "tests.support.etcd.one_etcd",
        "tests.support.etcd_unit.EtcdProcess",
    },
    "root": {
        "tests.support.loop_disk.disk",
        "tests.support.loop_disk.loop_disk",
        "tests.support.private_network.private_network",
        "tests.support.small_disk.small_disk",
    },
}


def pytest_configure(config: pytest.Config) -> None:
    """Declare the marks. A test whose need does not show in a helper sets the mark itself."""
    for line in (
        "booted: needs a booted head",
        "bus: needs a dbus-daemon",
        "etcd: needs etcd",
        "root: needs root, or a program that `make test-without-root` does not install",
    ):
        config.addinivalue_line("markers", line)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Add the marks before `-m` selects by them. Slow files go first, so that the workers end together."""
    for item in items:
        fixtures = {_name(one.func) for stack in item._fixtureinfo.name2fixturedefs.values() for one in stack[-1:]}
        used = fixtures | _imported(item.module)
        for mark, helpers in _HELPERS.items():
            if used & helpers:
                item.add_marker(mark)
    slow = {item.path for item in items if item.get_closest_marker("booted") or item.get_closest_marker("etcd")}
    items.sort(key=lambda item: item.path not in slow)


@functools.cache
def _imported(module: ModuleType) -> set[str]:
    return {_name(value) for value in vars(module).values() if callable(value)}


def _name(helper: object) -> str:
    return f"{getattr(helper, '__module__', '')}.{getattr(helper, '__name__', '')}"
