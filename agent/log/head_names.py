"""Adds the names of heads to log lines. Log calls give only uids, which mean nothing to a reader."""

import re
from collections.abc import Mapping, MutableMapping
from typing import Any

MAX_NAMES = 256
"""The names that are remembered. Those of heads that left longest ago go first."""
_UID = re.compile(r"(?<![a-z0-9])[a-z0-9]{32}(?![a-z0-9])")
_MAX_SEARCHED = 64
"""Values of a list. A line has no more."""


class HeadNames:
    """The names of the present and former heads, by uid. An instance is a processor of structlog."""

    def __init__(self) -> None:
        self.by_uid: Mapping[str, str] = {}
        """Replaced, never modified, because threads log too."""

    def update(self, names: Mapping[str, str]) -> None:
        """Set the names of these heads, and keep those of all others."""
        others = [(uid, name) for uid, name in self.by_uid.items() if uid not in names]
        self.by_uid = dict([*others, *names.items()][-MAX_NAMES:])

    def name_for_command(self, uid: str) -> str:
        """Return the name of a head, or its uid if another head has or had that name."""
        known = self.by_uid
        name = known.get(uid, uid)
        is_unique = sum(other.lower() == name.lower() for other in known.values()) == 1
        return name if is_unique else uid

    def __call__(self, _logger: Any, _method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
        """Add each name after its uid.

        `head_uid` gives `head_name`, and another fact that is a uid, such as `peer`, gives `peer_name`. `head_names`
        has the heads that only lists and texts mention.
        """
        known = self.by_uid
        facts: dict[str, Any] = {}
        named = set[str]()
        about = event.get("head_uid")
        for key, value in event.items():
            facts[key] = value
            if isinstance(value, str) and value in known and (key == "head_uid" or value != about):
                facts[f"{key.removesuffix('_uid')}_name"] = known[value]
                named.add(value)
        mentioned = dict.fromkeys(uid for value in event.values() for uid in _find_uids(value))
        if others := [known[uid] for uid in mentioned if uid in known and uid not in named]:
            facts["head_names"] = others
        return facts


def _find_uids(value: object) -> list[str]:
    if isinstance(value, list | tuple | set | frozenset):
        value = list(value)[:_MAX_SEARCHED]
    return _UID.findall(str(value))


HEAD_NAMES = HeadNames()
"""Like the configuration of structlog, it is for the whole process."""
