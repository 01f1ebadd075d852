"""Finds the parts of units that group others. It asks only those groups and their parts, never all units."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from agent.systemd.proxy import REQUIREMENTS, SystemdProxy


class Group(NamedTuple):
    """The names of the services in a group, including those in nested groups."""

    parts: frozenset[str]
    unsupervised: frozenset[str]
    """The parts that the agent does not supervise, neither directly nor through a nested group."""
    required: frozenset[str]


class _Relations(NamedTuple):
    """The direct parts of a unit, and the units that it requires."""

    parts: frozenset[str] = frozenset()
    required: frozenset[str] = frozenset()


async def read_groups(systemd: SystemdProxy, names: Collection[str], supervised: Collection[str]) -> dict[str, Group]:
    """Read the parts of loaded units. Omit the units that have none. Raises BusError."""
    relations: dict[str, _Relations] = {}
    new = list(names)
    while new:
        found = await asyncio.gather(*(_read_relations(systemd, name) for name in new))
        relations.update(zip(new, found, strict=True))
        new = list({part for unit in found for part in unit.parts} - relations.keys())
    return {name: _to_group(name, relations, supervised) for name in names if relations[name].parts}


async def _read_relations(systemd: SystemdProxy, unit: str) -> _Relations:
    parts, bound = await asyncio.gather(systemd.related(unit, "ConsistsOf"), systemd.related(unit, "BoundBy"))
    if not parts and not bound:
        return _Relations()
    required, wanted, later = await asyncio.gather(
        systemd.related(unit, *REQUIREMENTS), systemd.related(unit, "Wants"), systemd.related(unit, "Before")
    )
    # An application with BindsTo= and After=postgresql.service only uses the group, unless the group starts it.
    clients = later - required - wanted
    return _Relations(parts | (bound - clients), required)


def _to_group(name: str, relations: Mapping[str, _Relations], supervised: Collection[str]) -> Group:
    return Group(
        parts=_find_services(name, lambda unit: relations[unit].parts),
        unsupervised=_find_services(name, lambda unit: relations[unit].parts.difference(supervised)),
        required=_find_services(name, lambda unit: relations.get(unit, _Relations()).required),
    )


def _find_services(start: str, successors: Callable[[str], Iterable[str]]) -> frozenset[str]:
    """Return the other services that are reachable from a unit. The relation may have cycles."""
    seen = {start}
    new = {start}
    while new:
        new = {other for unit in new for other in successors(unit)} - seen
        seen |= new
    return frozenset(unit for unit in seen if unit != start and unit.endswith(".service"))
