"""Names of heads: for --head, for arguments, and for tables."""

import contextlib
import math
import re
import time
from collections.abc import Mapping
from typing import Any

from agent.base.api.basic_endpoints import LIST_HEADS
from agent.base.text.advice import Message, Text, ctl, head
from agent.base.text.head_names import find_candidates, name_heads
from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.connection import DEFAULT_TIMEOUT, AgentEndpoint
from agent.ctl.client.stale_answers import STALE_ANSWERS
from agent.ctl.display.errors import CliError, ExitStatus

_UID = re.compile(r"[a-z0-9]{32}")
_MAX_LABEL = 32
_NAMES_TIMEOUT = 2.0
"""Seconds for the list of heads, and for which it is used."""


class Roster:
    """The members of the cluster in an answer to GET /heads. It needs no msgspec, so `doctor` can use it."""

    def __init__(self, reply: ApiResponse[Any, Any]) -> None:
        self.heads: dict[str, Any] = reply.raw_data
        """The undecoded records, by uid."""
        self.members: dict[str, Any] = {**self.heads, **reply.raw_meta.get("witnesses", {})}
        """The heads and the witnesses."""
        self.own_uid: str = reply.raw_meta.get("self", "")
        self.problem: str | None = reply.raw_meta.get("problem")
        """Why this head is no longer a member."""
        self.has_quorum = reply.has_quorum
        self._heartbeat_timeout: float = reply.raw_meta.get("timeout", 0.0)

    def is_away(self, uid: str) -> bool:
        """Return whether another member is down, or is in maintenance and silent."""
        member = self.members.get(uid, {})
        is_heard = any(age < self._heartbeat_timeout for age in (member.get("heard_by") or {}).values())
        return uid != self.own_uid and member.get("state") in ("down", "maintenance") and not is_heard

    def is_in_maintenance(self, uid: str) -> bool:
        """Return whether a member is in maintenance, whether it runs or not."""
        return bool(self.members.get(uid, {}).get("state") == "maintenance")

    def list_off(self) -> set[str]:
        """Return the heads that are in maintenance and silent. Without a quorum, this head may be the one cut off."""
        return {uid for uid in self.heads if self.has_quorum and self.is_in_maintenance(uid) and self.is_away(uid)}


def describe_off(uid: str) -> Message:
    """Say that a command has left out one of `Roster.list_off`."""
    return Message(t"Skipped {head(uid, 'head ')}: it is in maintenance, and does not answer.")


def request_roster(agent: AgentEndpoint, doing: Text = "list the heads", timeout: float = DEFAULT_TIMEOUT) -> Roster:
    """Ask the agent for the members of its cluster. Raises CliError."""
    roster = Roster(request(agent, LIST_HEADS, doing=doing, timeout=timeout))
    if agent.head is None:
        STALE_ANSWERS.own_uid = roster.own_uid
    return roster


def find_head(agent: AgentEndpoint, name: str) -> str:
    """Return the uid of the head with that uid, beginning of a uid, description or host name. Raises CliError."""
    if _UID.fullmatch(name):
        return name
    return select_head(request_roster(agent, f"find head {name}").members, name)


def select_head(heads: Mapping[str, Mapping[str, Any]], name: str) -> str:
    """Return the uid of the one head that `name` can mean. Raises CliError if there is none, or more than one."""
    found = find_candidates(heads, name)
    if len(found) == 1:
        return found[0]
    reason = f"it may be {' or '.join(sorted(found))}" if found else "there is no such head"
    raise CliError(Message(t"cannot find head {name}: {reason}. To list the heads: {ctl('heads')}"), ExitStatus.USAGE)


def head_label(uid: str, heads: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the head of a row in a pipe: the description if it is short and unique, otherwise the uid."""
    descriptions = [member.get("description") for member in heads.values()]
    own: str | None = heads[uid].get("description")
    if own and len(own) <= _MAX_LABEL and descriptions.count(own) == 1:
        return own
    return uid


class HeadNamer:
    """Knows the names of the heads. It asks the agent only when a name is needed."""

    def __init__(self, agent: AgentEndpoint) -> None:
        self._agent = agent
        self._names: dict[str, str] = {}
        """Heads that are gone stay here, for the message that they were removed."""
        self._asked = -math.inf

    def __call__(self, uid: str) -> str:
        """Return the name of a head. Any other text is returned as it is."""
        if _UID.fullmatch(uid) and time.monotonic() - self._asked > _NAMES_TIMEOUT:
            with contextlib.suppress(CliError):
                self._names |= name_heads(request_roster(self._agent, timeout=_NAMES_TIMEOUT).members)
            self._asked = time.monotonic()
        return self._names.get(uid, uid)
