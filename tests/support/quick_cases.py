"""The mark `quick_cases(n)`: `make test` runs the first n cases of a test, and `make test-release` the others."""

from collections import Counter

import pytest


def pytest_configure(config: pytest.Config) -> None:
    """Declare the mark."""
    config.addinivalue_line("markers", "quick_cases(n): all cases after the first n get the mark `release`")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Function]) -> None:
    """Add the marks before `-m` selects by them."""
    cases = Counter[str]()
    for item in items:
        if mark := item.get_closest_marker("quick_cases"):
            test = item.nodeid.partition("[")[0]
            cases[test] += 1
            if cases[test] > mark.args[0]:
                item.add_marker("release")
