"""Uploads to an agent of 0.3.0, which takes one file a request, and records it at once."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from agent.base.text.advice import Message, ctl
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.lookup import list_names
from agent.ctl.commands.objects.records import ObjectKind, ReceivedObject
from agent.ctl.commands.objects.upload.input_file import InputFile
from agent.ctl.commands.objects.upload.transfer import send_body
from agent.ctl.display.errors import CliError
from agent.ctl.display.output import print_error
from agent.images.wire import Fields

_DESCRIPTION = "It holds the files of an upload for a moment. If no command runs any more, remove it."


def takes_one_file(agent: AgentEndpoint, doing: str) -> bool:
    """Return whether the agent is such a one. A trial would use up a stream: it invites a body for any path."""
    return (get_cluster_info(agent, doing).version or "").startswith("0.3.")


@contextmanager
def upload_aside(
    agent: AgentEndpoint, kind: ObjectKind, name: str, files: Mapping[str, InputFile], doing: str
) -> Iterator[Fields]:
    """Upload the files into a temporary object, and yield their references for the real one. Raises CliError."""
    taken = set(list_names(agent, kind).values())
    name = f"{name[:200]}~"  # The names of its files leave out this character.
    while name in taken:
        name += "~"
    uid = request(agent, kind.endpoints.create, {"name": name, "description": _DESCRIPTION}, doing=doing).data
    try:
        references = {}
        for field, file in files.items():
            headers = {"Content-Length": str(file.size)} if file.size else {}
            reply = send_body(agent, kind.endpoints.upload(field).at(uid), headers, file.blocks("upload"), doing)
            references[field] = ReceivedObject.of_answer(kind, reply).fields[field]
        yield references
    finally:
        try:
            request(agent, kind.endpoints.delete.at(uid), doing="remove the temporary object")
        except CliError:
            print_error(Message("{} {} is left over. To remove it: {}", kind.noun, name, ctl(kind.plural, "rm", uid)))
