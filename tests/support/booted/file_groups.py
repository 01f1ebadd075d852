"""Files whose tests share one cluster, because forming it costs as much as several tests.

The files of a group run in a row on one worker. A fixture of theirs has the scope `module`, and calls `hand_over`.
"""

from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager

import pytest
from xdist.scheduler import LoadFileScheduling

_GROUPS = (
    (
        "tests/app/test_booted_cluster_metrics.py",
        "tests/cluster/test_booted_cluster_etcd.py",
        "tests/cluster/test_booted_cluster_killed_changes.py",
        "tests/heads/test_booted_cluster_removal.py",
        "tests/heartbeat/test_booted_cluster_who_is_down.py",
    ),
    (
        "tests/packaging/cockpit/test_one_head_one_moment.py",
        "tests/packaging/cockpit/test_page.py",
        "tests/packaging/cockpit/test_plans.py",
    ),
)
_FIRST_OF_GROUP = {file: group[0] for group in _GROUPS for file in group}
_GROUP_GOES_ON = pytest.StashKey[bool]()
_HANDED_OVER = pytest.StashKey[tuple[object, ExitStack]]()


def _find_group(nodeid: str) -> str:
    file = nodeid.partition("::")[0]
    return _FIRST_OF_GROUP.get(file, file)


class _GroupScheduling(LoadFileScheduling):
    def _split_scope(self, nodeid: str) -> str:
        return _find_group(nodeid)


def pytest_xdist_make_scheduler(config: pytest.Config, log: object) -> LoadFileScheduling | None:
    """Let `--dist loadfile` take a group for one file."""
    return _GroupScheduling(config, log) if config.getoption("dist") == "loadfile" else None


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_teardown(item: pytest.Item, nextitem: pytest.Item | None) -> None:
    """After a failure, the next file gets a new cluster."""
    is_same_group = nextitem is not None and _find_group(nextitem.nodeid) == _find_group(item.nodeid)
    item.config.stash[_GROUP_GOES_ON] = is_same_group and not item.session.testsfailed


@contextmanager
def hand_over[T](config: pytest.Config, make: Callable[[], AbstractContextManager[T]]) -> Iterator[T]:
    """Yield what the file before has left, or else enter `make()`. That ends with the last file of the group."""
    if _HANDED_OVER not in config.stash:
        stack = ExitStack()
        config.stash[_HANDED_OVER] = stack.enter_context(make()), stack
    value, stack = config.stash[_HANDED_OVER]
    yield value
    if not config.stash[_GROUP_GOES_ON]:
        del config.stash[_HANDED_OVER]
        stack.close()
