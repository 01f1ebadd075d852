"""Which version of etcd may open a member's data, or join its cluster. Pure.

The rules are those of etcd's upgrade guides (https://etcd.io/docs/v3.6/upgrades/).
"""

import re
from typing import NamedTuple

from agent.base.host.versions import describe_unsupported

_FIRST_UPGRADABLE: dict[tuple[int, ...], tuple[int, ...]] = {(3, 5): (3, 5, 20), (3, 6): (3, 6, 11)}
"""The oldest release of a minor version from which etcd upgrades to the next one.

3.5.1 to 3.5.19 do not save the promotion of a learner where 3.6 reads it, and every voter of ours began as a learner.
"""
_FIRST_RECOMMENDED: dict[tuple[int, ...], tuple[int, ...]] = {**_FIRST_UPGRADABLE, (3, 5): (3, 5, 32)}
"""The release that the upgrade guide asks for. After an older 3.5, removed members may reappear in 3.6."""
_FIRST_WITHOUT_FALSE_VOTERS: dict[tuple[int, ...], tuple[int, ...]] = {(3, 5): (3, 5, 31), (3, 6): (3, 6, 12)}


class MemberVersions(NamedTuple):
    """The versions of etcd on a head whose member runs. Each is empty if it is not known."""

    installed: str
    running: str
    cluster: str
    previous: str = ""
    """The release that wrote the data with which the running one started."""


def may_list_false_voter(version: str) -> bool:
    """Return whether an update of a learner's peer URL makes this etcd list a voter that raft does not count."""
    numbers = parse_version(version)
    return numbers < _FIRST_WITHOUT_FALSE_VOTERS.get(numbers[:2], (3, 7))


def parse_version(text: str) -> tuple[int, ...]:
    """Return the numbers of the first version in a text, such as (3, 5) or (3, 5, 16). Empty if it has none."""
    found = re.search(r"\d{1,20}\.\d{1,20}(\.\d{1,20})?", text)
    return tuple(map(int, found[0].split("."))) if found else ()


def format_version(version: tuple[int, ...]) -> str:
    """Return a version as etcd writes it."""
    return ".".join(map(str, version))


def version_problem(installed: str, cluster: str, previous: str) -> str | None:
    """Return why the `installed` etcd must not start, with the version to install. None if it may start.

    `cluster` is the version that all members support. `previous` is the release that wrote the data which this etcd
    will read. Each is empty if it is not known.
    """
    if too_old := describe_unsupported("etcd", installed):
        return too_old
    new, old, writer = parse_version(installed)[:2], parse_version(cluster)[:2], parse_version(previous)
    if not new or not old or new == old:
        return None
    found = f"etcd {format_version(new)} is installed, and the cluster runs at version {format_version(old)}"
    if new < old:
        return f"{found}, which is newer. Install etcd {format_version(old)} or newer"
    following = (old[0], old[1] + 1)
    if new > following:
        return f"{found}. etcd cannot skip a minor version. {_install_first(following, new)}"
    if old in _FIRST_UPGRADABLE and writer < _FIRST_UPGRADABLE[old]:
        origin = f"etcd {previous}" if writer else "an unknown release of it"
        return f"{found}. It cannot safely open the data of {origin}. {_install_first(old, new)}"
    return None


def find_missed_release(new: str, previous: str) -> str | None:
    """Return the release that should run between `previous` and the next minor version `new`. None if there is none."""
    writer = parse_version(previous)
    recommended = _FIRST_RECOMMENDED.get(writer[:2])
    if recommended and writer < recommended and parse_version(new)[:2] == (writer[0], writer[1] + 1):
        return format_version(recommended)
    return None


def _install_first(minor: tuple[int, ...], wanted: tuple[int, ...]) -> str:
    oldest = format_version(_FIRST_RECOMMENDED.get(minor, minor))
    return (
        f"First install the newest etcd {format_version(minor)} ({oldest} or later) on all heads, and let it run. "
        f"Then continue towards {format_version(wanted)}"
    )
