"""Images, boot configurations and repositories, as their commands read and show them."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from agent.base.formatting import format_bytes
from agent.ctl.agent_client import AgentEndpoint, request

Fields = dict[str, Any]


@dataclass(frozen=True)
class ObjectKind:
    """A kind of object."""

    singular: str
    """As in the path of one object."""
    noun: str
    files: tuple[str, ...]
    """The fields that refer to files."""

    @property
    def plural(self) -> str:
        """The command, and the path of the list."""
        return f"{self.singular}s"


IMAGE = ObjectKind("image", "image", ("content",))
BOOTCONFIG = ObjectKind("bootconfig", "boot configuration", ("kernel", "initramfs"))
REPO = ObjectKind("repo", "repository", ("iso",))


def list_objects(agent: AgentEndpoint, kind: ObjectKind) -> list[Fields]:
    """Return the objects of a kind, each with its `uid`, sorted by name."""
    by_uid = request(agent, "GET", f"/{kind.plural}", doing=f"list the {kind.plural}").data
    return sorted(({"uid": uid, **fields} for uid, fields in by_uid.items()), key=lambda one: one["name"])


def format_size(file: Mapping[str, Any] | None) -> str | None:
    """Format the size of a field that refers to a file. None without a file."""
    if not file:
        return None
    return "unknown" if file.get("size") is None else format_bytes(file["size"])
