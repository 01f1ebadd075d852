"""Selects the agent's own lines in the journal, for `cw-headctl logs` on this head and from another one."""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass

from agent.base.host.names import ETCD_UNIT, SERVICE_UNIT

COMMAND_IDENTIFIER = "cw-headctl"
"""SYSLOG_IDENTIFIER of the lines that the command writes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LineFilter:
    """A line must meet all conditions. `peer` and `head_uid` are a uid or a name, and `peer` may be an address."""

    units: Sequence[str] = ()
    request: str | None = None
    peer: str | None = None
    head_uid: str | None = None
    audit: bool = False
    engine: bool = False
    """Add the lines of the agent's etcd, unless there is a condition."""

    def list_matches(self, *always: str) -> list[str]:
        """Return the arguments for journalctl. `always` are matches that hold for every line."""
        # + is "or". All matches between two of them must hold.
        return [match for group in self._iter_groups() for match in (*group, *always, "+")][:-1]

    def _iter_groups(self) -> Iterator[list[str]]:
        """Each group contains a field that only journald or root can set."""
        conditions = list(self._iter_conditions())
        yield [f"_SYSTEMD_UNIT={SERVICE_UNIT}", *conditions]
        yield [f"SYSLOG_IDENTIFIER={COMMAND_IDENTIFIER}", "_UID=0", *conditions]
        if conditions:
            return
        yield ["_PID=1", f"UNIT={SERVICE_UNIT}"]  # systemd's lines about the agent.
        if self.engine:
            yield ["_PID=1", f"UNIT={ETCD_UNIT}"]
            yield [f"_SYSTEMD_UNIT={ETCD_UNIT}"]

    def _iter_conditions(self) -> Iterator[str]:
        for unit in self.units:  # Matches of the same field are alternatives.
            yield f"UNIT={unit}"
        if self.request is not None:
            yield f"REQUEST_ID={self.request}"
        if self.peer is not None:
            yield _match_head(self.peer, uid_field="PEER", name_field="PEER_NAME")
        if self.head_uid is not None:
            yield _match_head(self.head_uid, uid_field="HEAD_UID", name_field="HEAD_NAME")
        if self.audit:
            yield "AUDIT=1"


def is_own_line(entry: Mapping[str, str]) -> bool:
    """Return whether the log of the agent or of root's cw-headctl has written an entry, and so has masked it."""
    is_of_command = entry.get("SYSLOG_IDENTIFIER") == COMMAND_IDENTIFIER and entry.get("_UID") == "0"
    return entry.get("_TRANSPORT") == "journal" and (is_of_command or entry.get("_SYSTEMD_UNIT") == SERVICE_UNIT)


def is_head_name(value: str) -> bool:
    """Return False for a uid, an address, and `local`."""
    return not re.fullmatch(r"local|[a-z0-9]{32}|[\d.]+|.*:.*", value)


def _match_head(value: str, *, uid_field: str, name_field: str) -> str:
    # A former head has no record, and a stopped agent reports no uid. The lines still have the name.
    if is_head_name(value):
        return f"{name_field}={value}"
    return f"{uid_field}={value}"
