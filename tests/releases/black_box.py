"""The pytest plugin of tests/against-release. It selects the black-box tests, and logs each result at once.

A test is selected if its code, with its fixtures and helpers, starts a process and refers to the checkout or to its
Python. The other tests would only test the release's own modules. The plugin cannot import today's test helpers.
"""

import functools
import importlib
import inspect
import os
import subprocess
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path
from types import CodeType, FunctionType, ModuleType

import pytest

import agent

_CHECKOUT = Path.cwd()
_LOG = _CHECKOUT / "build/against-release.log"
_NOT_PROGRAMS = ("build", "docs", "tests")
_SHOW_AGENT = "import agent; print(agent.__version__, agent.__file__)"


def pytest_load_initial_conftests() -> None:
    """Check that a child process runs the checkout's agent, and make the tests expect its version and its data."""
    output = subprocess.check_output([sys.executable, "-c", _SHOW_AGENT], text=True)
    version, path = output.strip().split(maxsplit=1)
    if Path(path).parent != _CHECKOUT / "agent":
        raise pytest.UsageError(f"the tests would run {path} instead of the agent in {_CHECKOUT}")
    agent.__version__ = version
    if Path(agent.__file__).with_name("base").joinpath("host/installation.py").exists():
        installation = importlib.import_module("agent.base.host.installation")
        installation.DATA = _CHECKOUT / "agent/data"
    if not _is_worker():
        _LOG.write_text(f"Testing version {version} in {_CHECKOUT}\n")


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Function]) -> None:
    """Deselect the tests that cannot reach the checkout's programs."""
    config.hook.pytest_deselected(items=[item for item in items if not _is_black_box(item)])
    items[:] = filter(_is_black_box, items)


def pytest_sessionstart() -> None:
    """Check answers against the release's schema as it was published. Its tests would also refuse each new field."""
    if (_CHECKOUT / "tests/support/web/openapi_check.py").exists():
        checker = importlib.import_module("tests.support.web.openapi_check")
        checker._closed = lambda schema: schema


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """Log a result. pytest shows the failures only at the end of a long run."""
    if _is_worker() or (report.passed and report.when != "call"):
        return
    with _LOG.open("a", errors="backslashreplace") as log:
        print(report.outcome.upper(), report.nodeid, file=log)
        if not report.passed:
            print(report.longreprtext, file=log)


def _is_worker() -> bool:
    return "PYTEST_XDIST_WORKER" in os.environ


def _is_black_box(item: pytest.Function) -> bool:
    fixtures = [stack[-1].func for stack in item._fixtureinfo.name2fixturedefs.values()]
    return _runs_programs(item.function, *fixtures)


@functools.cache
def _runs_programs(*functions: object) -> bool:
    reached: dict[int, object] = {}
    pending = list(functions)
    while pending:
        value = pending.pop()
        if id(value) not in reached:
            reached[id(value)] = value
            pending.extend(_references(value))
    return any(map(_starts_processes, reached.values())) and any(map(_leads_to_programs, reached.values()))


def _starts_processes(value: object) -> bool:
    return isinstance(value, type | FunctionType) and value.__module__ in ("subprocess", "asyncio.subprocess")


def _leads_to_programs(value: object) -> bool:
    if isinstance(value, Path) and value.is_relative_to(_CHECKOUT):
        return not any(value.is_relative_to(_CHECKOUT / name) for name in _NOT_PROGRAMS)
    return value is sys.executable


def _references(value: object) -> Iterable[object]:
    """Return what a sequence contains, or what a function or a class of the tests refers to."""
    if isinstance(value, list | tuple):
        return value
    if not callable(value) or not _is_test_code(value):
        return ()
    if isinstance(value, type):
        return [*value.__bases__, *vars(value).values()]
    function = inspect.unwrap(value)
    return _used_values(function) if isinstance(function, FunctionType) else ()


def _is_test_code(value: object) -> bool:
    module = sys.modules.get(getattr(value, "__module__", ""))
    return str(getattr(module, "__file__", "")).startswith(f"{_CHECKOUT}/tests/")


@functools.cache
def _used_values(function: FunctionType) -> list[object]:
    """Return the globals, the attributes of modules, and the default arguments that a function uses."""
    names = set(_names(function.__code__))
    values = [function.__globals__.get(name) for name in names]
    attributes = [vars(module).get(name) for module in values if isinstance(module, ModuleType) for name in names]
    defaults = [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    return [value for value in (*values, *attributes, *defaults) if value is not None]


def _names(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names(constant)
