"""With `--cpu-times FILE`, pytest appends the CPU time of each test to that file, as `SECONDS<tab>TEST`.

A shared fixture counts for the tests that set it up and tear it down, and for those during which it works.
"""

from collections.abc import Generator
from pathlib import Path

import pytest

from tests.cpu_time.group import enter_new_group, read_seconds


def pytest_addoption(parser: pytest.Parser) -> None:
    """Declare the option."""
    parser.addoption("--cpu-times", type=Path, metavar="FILE", help="append the CPU time of each test. Needs root")


def pytest_configure(config: pytest.Config) -> None:
    """Measure each process that runs tests. The controller of pytest-xdist runs none."""
    if config.option.cpu_times and config.getoption("dist", "no") == "no":
        config.pluginmanager.register(Meter(config.option.cpu_times))


class Meter:
    """Divides the CPU time of one pytest process among its tests."""

    def __init__(self, path: Path) -> None:
        self._path = path.absolute()
        self._entered = enter_new_group()
        self._group = self._entered.__enter__()
        self._noted = 0.0

    @pytest.hookimpl(wrapper=True)
    def pytest_collection(self) -> Generator[None, object, object]:
        try:
            return (yield)
        finally:
            self._note("(collection)")

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        try:
            return (yield)
        finally:
            self._note(item.nodeid)

    def pytest_unconfigure(self) -> None:
        self._entered.__exit__(None, None, None)

    def _note(self, name: str) -> None:
        seconds = read_seconds(self._group)
        with self._path.open("a") as file:
            print(f"{seconds - self._noted:.3f}\t{name}", file=file)
        self._noted = seconds
