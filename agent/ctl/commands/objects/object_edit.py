"""Creates or changes an object in one write, with its files. So a command that is interrupted changes nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, NamedTuple

from agent.base.advice import Message, ctl
from agent.base.formatting import format_bytes
from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects import compat
from agent.ctl.commands.objects.content_client import upload_object
from agent.ctl.commands.objects.local_file import InputFile
from agent.ctl.commands.objects.objects import Fields, ObjectKind, ReceivedObject, get_object, read_warnings
from agent.ctl.commands.objects.signals import unwind_on_signals
from agent.ctl.display.errors import CliError, after_changes
from agent.ctl.display.output import print_error
from agent.images.wire import ChangeMeta


class Edit(NamedTuple):
    """The object after the write, and a line about each file."""

    after: ReceivedObject
    lines: list[str]
    warnings: list[Message]
    changed: bool


def write_object(
    agent: AgentEndpoint,
    kind: ObjectKind,
    before: ReceivedObject | None,
    fields: Fields,
    files: Mapping[str, InputFile],
    doing: str,
    if_match: str | None = None,
) -> Edit:
    """Write the object. A file of the store is registered, any other is uploaded. Raises CliError."""
    uploads = {field: file for field, file in files.items() if not file.in_store}
    fields = fields | {field: _make_reference(file) for field, file in files.items() if file.in_store}
    name = fields.get("name", before.name if before else "")
    endpoints = kind.endpoints

    def write(more: Fields) -> tuple[ReceivedObject, ApiResponse[Any, ChangeMeta]]:
        if before is None:
            created = request(agent, endpoints.create, fields | more, doing=doing)
            return get_object(agent, kind, created.data, doing), created
        patched = request(agent, endpoints.patch.at(before.uid), fields | more, doing=doing, if_match=if_match)
        return ReceivedObject.of_answer(kind, patched), patched

    def upload() -> tuple[ReceivedObject, ApiResponse[Any, ChangeMeta]]:
        if compat.takes_one_file(agent, doing):
            with compat.upload_aside(agent, kind, name, uploads, doing) as stored:
                return write(stored)
        endpoint = endpoints.patch_with_files.at(before.uid) if before else endpoints.create_with_files
        uploaded = upload_object(agent, endpoint, fields, uploads, doing=doing, if_match=if_match)
        return ReceivedObject.of_answer(kind, uploaded), uploaded

    with unwind_on_signals(), _unfrozen(agent, before, fields, doing):
        after, reply = upload() if uploads else write({})
    lines = [_describe(field, file, after.fields[field]) for field, file in files.items() if after.fields[field]]
    return Edit(after, lines, read_warnings(reply), reply.changed)


def _make_reference(file: InputFile) -> Fields:
    assert file.in_store is not None
    found = file.in_store
    return {"filename": found.filename, "size": found.size, "mtime": found.mtime, "chksum": str(file.checksum())}


def _describe(field: str, file: InputFile, reference: Fields) -> str:
    size = format_bytes(file.size or 0)
    if file.in_store:
        return f"Registered {reference['filename']} as the {field}, {size}."
    return f"Uploaded {file.path} as {reference['filename']}, {size}."


@contextmanager
def _unfrozen(agent: AgentEndpoint, before: ReceivedObject | None, fields: Fields, doing: str) -> Iterator[None]:
    """Unfreeze the object if `fields` say so, and undo that if the block fails. The agent wants a separate request."""
    if before is None or not before.fields.get("frozen") or fields.get("frozen") is not False:
        yield
        return
    patch = before.kind.endpoints.patch.at(before.uid)
    etag = request(agent, patch, {"frozen": False}, doing=doing).etag

    def freeze() -> bool:
        try:
            request(agent, patch, {"frozen": True}, doing="freeze it again", if_match=etag)
        except CliError:
            command = ctl(before.kind.plural, "set", before.argument, "--frozen")
            print_error(Message("{} may not be frozen any more. To freeze it: {}", before.label, command))
            return False
        return True

    try:
        yield
    except KeyboardInterrupt:
        freeze()
        raise
    except CliError:
        with after_changes(not freeze()):
            raise
