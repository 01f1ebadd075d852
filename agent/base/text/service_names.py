"""How the agent and cw-headctl read the name of a service. Pure."""

from collections.abc import Iterable, Mapping
from fnmatch import fnmatchcase

from agent.base.text.advice import Message, Text, ctl
from agent.base.text.shell import shell_quote

MAX_NAME_LENGTH = 255
"""Characters in the name of a unit (systemd.unit(5))."""
_SUFFIX = ".service"
_COMMON_PREFIX = "clusterware-"
_MAX_QUOTED_LENGTH = 80
_DEBIAN_NAMES = {"chronyd.service": "chrony.service", "sshd.service": "ssh.service"}


def full_name(name: str) -> str:
    """The name of a unit with its suffix. The argument can be a pattern."""
    return name if name.endswith(_SUFFIX) else name + _SUFFIX


def short_name(unit: str) -> str:
    """The name of a unit as the API shows it."""
    return unit.removesuffix(_SUFFIX)


def unique_names(names: Iterable[str]) -> list[str]:
    """The names without repetitions. Of `httpd` and `httpd.service`, the first stays."""
    first: dict[str, str] = {}
    for name in names:
        first.setdefault(full_name(name), name)
    return list(first.values())


def find_known_aliases(patterns: Iterable[str]) -> dict[str, str]:
    """Map each pattern that is an alias on Debian to its primary name. systemd forgets an alias on `disable`."""
    return {name: _DEBIAN_NAMES[name] for name in map(full_name, patterns) if name in _DEBIAN_NAMES}


def is_pattern(name: str) -> bool:
    """Return whether a name is a shell pattern. No unit has these characters in its name."""
    return any(character in name for character in "*?[")


def find_units(name: str, names: Mapping[str, str]) -> list[str]:
    """The units that a name, an alias or a pattern means. `names` maps all names of units to their primary names.

    As in systemctl(1), a pattern matches only primary names.
    """
    wanted = full_name(name)
    if is_pattern(name) and len(wanted) <= MAX_NAME_LENGTH:
        return sorted(unit for unit in set(names.values()) if fnmatchcase(unit, wanted))
    return [names[wanted]] if wanted in names else []


def describe_unknown(name: str, names: Iterable[str]) -> Text:
    """Say that a name or a pattern means no service, and suggest the nearest one of `names`."""
    name = name[:_MAX_QUOTED_LENGTH]
    problem = f"{'no service matches' if is_pattern(name) else 'there is no service'} {shell_quote(name)}"
    if nearest := _nearest_name(short_name(name).lower(), [short_name(known) for known in names]):
        return f"{problem}. Did you mean {shell_quote(nearest)}?"
    return Message(t"{problem}. To list the services: {ctl('services')}")


def _nearest_name(name: str, names: list[str]) -> str | None:
    from difflib import get_close_matches  # cw-headctl starts without it.

    if not name.startswith(_COMMON_PREFIX) and (close := get_close_matches(name, names, n=1, cutoff=0.85)):
        return close[0]
    # The common prefix would make all names similar.
    stems = {known.lower().removeprefix(_COMMON_PREFIX): known for known in names}
    close = get_close_matches(name.removeprefix(_COMMON_PREFIX), stems, n=1)
    return stems[close[0]] if close else None
