"""Names of heads: for --head, for arguments, and for tables."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import urlsplit

from agent.base.forms import normalize_uid
from agent.ctl.agent_client import AgentEndpoint, ApiResponse, request
from agent.ctl.result import CliError, ExitStatus


def find_head(agent: AgentEndpoint, name: str) -> str:
    """Return the uid of the head with that uid, beginning of a uid, description or host name. Raises CliError."""
    if re.fullmatch(r"[a-z0-9]{32}", name):
        return name
    return select_head(with_witnesses(request(agent, "GET", "/heads", doing=f"find head {name}")), name)


def with_witnesses(reply: ApiResponse) -> dict[str, Any]:
    """Return the heads and the witnesses in the response to GET /heads, by uid."""
    return {**reply.data, **reply.meta.get("witnesses", {})}


def select_head(heads: Mapping[str, Mapping[str, Any]], name: str) -> str:
    """Return the uid of the one head that `name` can mean. Raises CliError if there is none, or more than one."""
    name = name.lower()
    found = [uid for uid, head in heads.items() if name in _head_names(head)]
    found = found or [uid for uid in heads if uid.startswith(normalize_uid(name))]
    if len(found) == 1:
        return found[0]
    reason = f"it may be {' or '.join(sorted(found))}" if found else "there is no such head"
    raise CliError(f"cannot find head {name}: {reason}. To list the heads: cw-headctl heads", ExitStatus.USAGE)


def _head_names(head: Mapping[str, Any]) -> set[str]:
    """Return the description and the host name, also without its domain, in lower case."""
    host = urlsplit(head.get("url") or "").hostname or ""
    names = {(head.get("description") or "").lower(), host}
    if not re.match(r"[\d.:]+$", host):
        names.add(host.partition(".")[0])
    return names - {""}


def head_label(uid: str, heads: Mapping[str, Mapping[str, Any]]) -> str:
    """Return the description if it is short and no other head has it, otherwise the uid."""
    descriptions = [head.get("description") for head in heads.values()]
    own = heads[uid].get("description")
    return own if own and len(own) <= 32 and descriptions.count(own) == 1 else uid
