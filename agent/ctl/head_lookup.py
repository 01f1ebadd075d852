"""Names of heads: for --head, for arguments, and for tables."""

from __future__ import annotations

import contextlib
import math
import re
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from agent.base.advice import Message, ctl
from agent.base.basic_endpoints import LIST_HEADS
from agent.base.head_names import find_candidates, name_heads
from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.result import CliError, ExitStatus

if TYPE_CHECKING:  # `doctor` needs no msgspec.
    from agent.doctor.wire import MembersLine

_NAMES_TIMEOUT = 2.0
"""Seconds for the list of heads, and for which it is used."""


def find_head(agent: AgentEndpoint, name: str) -> str:
    """Return the uid of the head with that uid, beginning of a uid, description or host name. Raises CliError."""
    if re.fullmatch(r"[a-z0-9]{32}", name):
        return name
    reply = request(agent, LIST_HEADS, doing=f"find head {name}")
    return select_head(with_witnesses(reply.envelope), name)


def with_witnesses(envelope: Mapping[str, Any]) -> dict[str, Any]:
    """Return the heads and the witnesses in the response to GET /heads, by uid."""
    return {**envelope["data"], **(envelope.get("meta") or {}).get("witnesses", {})}


def select_head(heads: Mapping[str, Mapping[str, Any]], name: str) -> str:
    """Return the uid of the one head that `name` can mean. Raises CliError if there is none, or more than one."""
    found = find_candidates(heads, name)
    if len(found) == 1:
        return found[0]
    reason = f"it may be {' or '.join(sorted(found))}" if found else "there is no such head"
    raise CliError(
        Message("cannot find head {}: {}. To list the heads: {}", name, reason, ctl("heads")), ExitStatus.USAGE
    )


def head_label(uid: str, heads: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the head of a row in a pipe: the description if it is short and unique, otherwise the uid."""
    descriptions = [head.get("description") for head in heads.values()]
    own = heads[uid].get("description")
    return own if own and len(own) <= 32 and descriptions.count(own) == 1 else uid


def find_roles(members: MembersLine | None) -> dict[str, str]:
    """Return the role in the database of each head that has one, by uid, from the `members` of a report."""
    return {
        member.head: "leader" if member.leader else "voter" if member.voter else "learner"
        for member in (members.all if members else ())
    }


class HeadNamer:
    """Knows the names of the heads. It asks the agent only when a name is needed."""

    def __init__(self, agent: AgentEndpoint) -> None:
        self._agent = agent
        self._names: dict[str, str] = {}
        """Heads that are gone stay here, for the message that they were removed."""
        self._asked = -math.inf

    def __call__(self, uid: str) -> str:
        """Return the name of a head. Any other text is returned as it is."""
        if re.fullmatch(r"[a-z0-9]{32}", uid) and time.monotonic() - self._asked > _NAMES_TIMEOUT:
            with contextlib.suppress(CliError):
                reply = request(self._agent, LIST_HEADS, doing="list the heads", timeout=_NAMES_TIMEOUT)
                self._names |= name_heads(with_witnesses(reply.envelope))
            self._asked = time.monotonic()
        return self._names.get(uid, uid)
