"""Finds the daemons of groups that have ended by themselves, and without what systemd calls a failure."""

import time
from collections.abc import Mapping
from typing import NamedTuple

from agent.systemd.bus import CLOSED, NO_REPLY, BusError
from agent.systemd.dbus_interface import UnitFields
from agent.systemd.groups import Group
from agent.systemd.proxy import SystemdProxy
from agent.systemd.units import Unit

_MAIN_EXIT = "ExecMainExitTimestampMonotonic"
_ACTIVE_EXIT = "ActiveExitTimestampMonotonic"
_GOING_DOWN = ("deactivating", "inactive", "failed")
_MAX_UNLOADED = 32
"""The unloaded parts of a group that are remembered. A template can have any number of instances."""


class _End(NamedTuple):
    """The end of a daemon. `since` is as in Unit."""

    since: int
    is_own_exit: bool
    """It has ended cleanly, and without a job."""


class DaemonExits:
    """The clean ends of the daemons of each group.

    systemd unloads a part that has ended unless it is enabled or wanted. Only signals then show how it has ended.
    """

    def __init__(self) -> None:
        self._signalled: dict[str, _End] = {}
        self._daemons = set[str]()
        """The parts that were seen to run as daemons. systemd cannot tell that of an unloaded one."""
        self._ends: dict[str, dict[str, _End]] = {}
        """By group and part."""

    def of_group(self, group: str) -> tuple[Unit, ...]:
        """Return the daemons of a group that have ended by themselves, if the last one to end is among them."""
        ends = self._ends.get(group)
        if not ends or not max(ends.values()).is_own_exit:
            return ()
        return tuple(Unit(name, since=end.since) for name, end in sorted(ends.items()) if end.is_own_exit)

    def forget_signals(self) -> None:
        """Forget what only signals have shown."""
        self._signalled.clear()

    def apply_state(self, name: str, state: UnitFields, before: Unit | None) -> None:
        """Apply the signalled state of any service. `before` is its earlier state, if it is a part."""
        if state["active_state"] not in _GOING_DOWN:
            self._signalled.pop(name, None)
            for ends in self._ends.values():
                ends.pop(name, None)
            return
        for part in self._ends.pop(name, {}):  # A group that stops begins anew.
            self._signalled.pop(part, None)
        if before is None:
            return
        now = time.time_ns() // 1000
        if state["active_state"] == "failed":  # `reset-failed` must not turn it into a clean end.
            self._signalled[name] = _End(now, is_own_exit=False)
        elif before.is_active and before.sub_state != "exited":
            has_job = bool(state["job_id"] or before.job_id)
            self._signalled.setdefault(name, _End(now, is_own_exit=not has_job))

    async def read(
        self,
        systemd: SystemdProxy,
        groups: Mapping[str, Group],
        earlier: Mapping[str, Group],
        parts: Mapping[str, Unit],
    ) -> dict[str, Group]:
        """Find the ends, and return the groups with those of their `earlier` parts that have ended and are unloaded.

        `parts` are the loaded parts. Raises BusError.
        """
        completed = dict(groups)
        for name, before in earlier.items():
            ended = [
                part for part in before.unsupervised & self._daemons if part in self._signalled and part not in parts
            ]
            if unloaded := sorted(ended, key=self._signalled.__getitem__)[-_MAX_UNLOADED:]:
                now = groups.get(name, Group(frozenset(), frozenset(), frozenset()))
                completed[name] = Group(now.parts.union(unloaded), now.unsupervised.union(unloaded), now.required)
        found: dict[str, dict[str, _End]] = {}
        for name, group in completed.items():
            for part in group.unsupervised:
                if end := await self._find_end(systemd, part, parts.get(part)):
                    found.setdefault(name, {})[part] = end
        self._ends = found
        members = {part for group in completed.values() for part in group.parts}
        self._signalled = {name: end for name, end in self._signalled.items() if name in members}
        self._daemons &= members
        return completed

    async def _find_end(self, systemd: SystemdProxy, name: str, part: Unit | None) -> _End | None:
        # Without `since`, systemd has loaded it again.
        if part is None or (part.active_state == "inactive" and not part.since):
            return self._signalled.get(name) if name in self._daemons else None
        has_ended = part.active_state == "inactive"
        if part.load_state != "loaded" or (not has_ended and name in self._daemons):
            return None
        try:
            found = await systemd.properties(name, ("ActiveState", "Type", "TriggeredBy", _MAIN_EXIT, _ACTIVE_EXIT))
        except BusError as err:
            if err.name in (CLOSED, NO_REPLY):
                raise
            return None
        # A socket or a timer starts its service again when there is work.
        if found.get("Type") == "oneshot" or found.get("TriggeredBy"):
            return None
        if found.get("ActiveState") != "inactive":  # Otherwise this read may have loaded it, without its socket.
            self._daemons.add(name)
        if not has_ended:
            return None
        if signalled := self._signalled.get(name):
            return _End(part.since, signalled.is_own_exit)
        # In a requested stop, the unit leaves its active state before the process exits.
        has_exited_first = 0 < found.get(_MAIN_EXIT, 0) <= found.get(_ACTIVE_EXIT, 0)
        return _End(part.since, has_exited_first)
