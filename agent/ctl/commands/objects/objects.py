"""Images, boot configurations and repositories, as their commands read and show them."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from agent.base.advice import Message, Part, Text, ctl, moment
from agent.base.formatting import format_bytes
from agent.copies.platform_commands import help_command
from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.display.blocks import Line
from agent.ctl.display.errors import CliError, ExitStatus
from agent.images.wire import ChangeMeta, ObjectEndpoints

Fields = dict[str, Any]

_TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+(?:Z|[+-]\d\d:\d\d)")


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

    @property
    def endpoints(self) -> ObjectEndpoints:
        """Its endpoints in the API."""
        return ObjectEndpoints(self.singular)


IMAGE = ObjectKind("image", "image", ("content",))
BOOTCONFIG = ObjectKind("bootconfig", "boot configuration", ("kernel", "initramfs"))
REPO = ObjectKind("repo", "repository", ("iso",))


@dataclass(frozen=True)
class ReceivedObject:
    """An object as the agent has answered it."""

    kind: ObjectKind
    fields: Fields
    etag: str | None

    @classmethod
    def of_answer(cls, kind: ObjectKind, reply: ApiResponse[dict[str, Fields], Any]) -> ReceivedObject:
        """Take the one object of an answer."""
        ((uid, fields),) = reply.data.items()
        return cls(kind, {"uid": uid, **fields}, reply.etag)

    @property
    def uid(self) -> str:
        """Its uid."""
        return str(self.fields["uid"])

    @property
    def name(self) -> str:
        """Its name."""
        return str(self.fields["name"])

    @property
    def label(self) -> str:
        """The object in a sentence."""
        return f"{self.kind.noun} {self.name}"

    @property
    def argument(self) -> str:
        """The object in a command. A name with a dash at its beginning would be an option."""
        return self.uid if self.name.startswith("-") else self.name

    def check_not_frozen(self, doing: str) -> None:
        """Raise CliError if it is frozen."""
        if self.fields.get("frozen"):
            unfreeze = ctl(self.kind.plural, "set", self.argument, "--no-frozen")
            raise CliError(Message("cannot {}: it is frozen. To allow changes: {}", doing, unfreeze), code="frozen")


def get_object(agent: AgentEndpoint, kind: ObjectKind, key: str, doing: str) -> ReceivedObject:
    """Return the object with this name or uid. Raises CliError."""
    if not key:
        raise CliError(f"cannot {doing.strip()}: the name of the {kind.noun} is empty", ExitStatus.USAGE)
    return ReceivedObject.of_answer(kind, request(agent, kind.endpoints.read.at(key), doing=doing))


def list_objects(agent: AgentEndpoint, kind: ObjectKind) -> list[Fields]:
    """Return the objects of a kind, each with its `uid`, sorted by name."""
    return list_with_remark(agent, kind)[0]


def list_with_remark(agent: AgentEndpoint, kind: ObjectKind) -> tuple[list[Fields], list[Text]]:
    """Return what `list_objects` does, and the lines below their table."""
    reply = request(agent, kind.endpoints.list_all, doing=f"list the {kind.plural}")
    objects = sorted(({"uid": uid, **fields} for uid, fields in reply.data.items()), key=lambda one: one["name"])
    if program := reply.meta.get("platform_command"):
        return objects, [Message("The platform's objects are not listed. For them, run: {}", help_command(program))]
    return objects, [] if objects else [f"There is no {kind.noun}."]


def format_size(file: Mapping[str, Any] | None) -> str | None:
    """Format the size of a field that refers to a file. None without a file."""
    if not file:
        return None
    return "unknown" if file.get("size") is None else format_bytes(file["size"])


def describe_file(file: Mapping[str, Any] | None) -> str | None:
    """Return the size of a field's file for a list, or its name if no size is recorded."""
    return file["filename"] if file and file.get("size") is None else format_size(file)


def read_warnings(reply: ApiResponse[Any, ChangeMeta]) -> list[Message]:
    """Return the warnings about a change."""
    meta = reply.meta
    return [Message.from_steps(meta.get("warning_steps", {}).get(text, ()), text) for text in meta.get("warnings", ())]


def report_change(fields: Fields, lines: Sequence[Line], warnings: Sequence[Text], *, changed: bool) -> CommandResult:
    """Return the result with the fields of an object, and the warnings below the lines."""
    lines = [*lines, *(Message("Warning: {}", warning) for warning in warnings)]
    return CommandResult({**fields, "warnings": list(map(str, warnings))}, lines=lines, changed=changed)


def recorded_time(mtime: str | None) -> Part | None:
    """Return the `mtime` of a reference to a file, if it is a time. A client can set any text."""
    return moment(mtime) if mtime and _TIME.fullmatch(mtime) else None
