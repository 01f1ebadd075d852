"""Requests to the agent over its Unix socket."""

from __future__ import annotations

import http.client
import json
import os
import socket
import sys
import time
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from agent.base import basic_endpoints
from agent.base.advice import CTL, Message, Part, Text, command, ctl, head, read_steps
from agent.base.endpoint import Endpoint
from agent.base.unix_socket import call_with_address
from agent.base.wire import QUESTION_HEADER
from agent.ctl.compat import add_missing_fields
from agent.ctl.display.output import print_error
from agent.ctl.result import CliError, ExitStatus, after_changes

if TYPE_CHECKING:  # `doctor` needs no msgspec.
    from typing_extensions import TypeForm

    from agent.cluster.wire import AgentSummary

T = TypeVar("T")
Data = TypeVar("Data")
Body = TypeVar("Body")
Meta = TypeVar("Meta")

DEFAULT_TIMEOUT = 300.0
"""Seconds for an answer, unless the command or --timeout sets another time."""
_REMOVED_TIMEOUT = 5.0
"""Seconds for which a head must say that it was removed. Just after a join, another head may not know it yet."""
_RESTART_TIMEOUT = 90.0
"""Seconds for a restart of the agent."""

DOCTOR_TIMEOUT = 15.0
"""Seconds for the agent's checks. They end within two."""
DOCTOR_HINT = Message(". To see why: {}", ctl("doctor"))
_HERE = "here"
"""The `on` of a command for the machine of cw-headctl, whichever head it has asked."""
_TOKEN_HINT = Message(
    "this needs a token. Log in there, or run here as root: {} "
    "(to change something: HeadsRead,HeadsWrite). Then pass the token with --token-file",
    ctl("token", "--lifespan", "5min", "--permissions", "HeadsRead", on=_HERE, root=True),
)
_UNIT = "clusterware-head-agent"
_OBJECT_ROUTES = ("/image", "/bootconfig", "/repo")
_OBJECTS_HINT = "this needs a token for them. All heads have the same objects, so leave out --head"
_VERSION_HINT = Message(". The agent may have another version than this command. To compare them: {}", ctl("doctor"))
_HINTS: dict[str, Text] = {
    "internal": DOCTOR_HINT,
    "no-quorum": DOCTOR_HINT,
    "no-record": DOCTOR_HINT,
    "no-such-path": _VERSION_HINT,
    "suspicious": " To see the files, add --dry-run. To remove them anyway, add --force",
    "systemd-away": DOCTOR_HINT,
    "unavailable": DOCTOR_HINT,
    "unknown-parameter": _VERSION_HINT,
}
"""The next command for errors of the agent, by their code."""
_EXIT_STATUSES = {401: ExitStatus.DENIED, 403: ExitStatus.DENIED, 422: ExitStatus.USAGE}
"""The exit status for an HTTP status. It is FAILED for all others."""


@dataclass(frozen=True)
class AgentEndpoint:
    """The agent behind a socket or, through it, the agent of another head."""

    socket: str
    head: str | None = None
    """The uid of the other head."""
    token: str | None = field(default=None, repr=False)
    """Sent to the other head, for routes that need a token."""
    timeout: float | None = None
    """Seconds for each answer, from --timeout."""
    question: str | None = None
    """Sent in `QUESTION_HEADER`."""

    def on(self, head: str | None) -> AgentEndpoint:
        """Return the agent of that head, None for this one."""
        return replace(self, head=head)

    @property
    def head_name(self) -> Text:
        """The head in a sentence."""
        return Message.of(head(self.head, "head ")) if self.head else "this head"


class ApiResponse(Generic[Data, Meta]):
    """A successful answer. `raw_data` and `raw_meta` are for --json: they have the fields of a newer agent, too."""

    def __init__(
        self, endpoint: Endpoint[Data, Any, Meta], envelope: dict[str, Any], response: http.client.HTTPResponse
    ) -> None:
        self._endpoint = endpoint
        self.envelope = envelope
        self.raw_data: Any = envelope.get("data")
        self.raw_meta: dict[str, Any] = envelope.get("meta") or {}
        self.changed = bool(self.raw_meta.get("changed", True))
        """False if the agent says that the request had nothing to change."""
        self.etag = response.getheader("ETag")
        self.stale_seconds = float(stale) if (stale := response.getheader("X-Stale")) else None
        """The age of the data if the database has no quorum."""

    @property
    def data(self) -> Data:
        """Raises ValueError if the answer has another form."""
        return self._endpoint.decode(self.raw_data)

    @property
    def meta(self) -> Meta:
        """Raises ValueError if the answer has another form."""
        return decode(self.raw_meta, self._endpoint.meta)


def decode(value: Any, kind: TypeForm[T]) -> T:
    """Return JSON of the agent as a type of a feature's `wire.py`. Raises ValueError if it has another form."""
    import msgspec  # `doctor` decodes nothing, so it works where the libraries are broken.

    decoded: T = msgspec.convert(value, kind)
    return decoded


def _encode(body: Any) -> bytes:
    """Return a request's body as JSON. It may be, or contain, a Struct."""

    def from_struct(value: Any) -> Any:
        import msgspec

        return msgspec.to_builtins(value, order="deterministic")

    return json.dumps(body, default=from_struct).encode()


def request(
    agent: AgentEndpoint,
    endpoint: Endpoint[Data, Body, Meta],
    body: Body | bytes | None = None,
    *,
    doing: Text,
    timeout: float = DEFAULT_TIMEOUT,
    partial: Collection[int] = (),
    if_match: str | None = None,
) -> ApiResponse[Data, Meta]:
    """Send a request to the agent. Raises CliError, in which `doing` completes "cannot ...".

    An error with one of the HTTP statuses in `partial` is an answer if it has a list of results.
    """
    content: object = {} if body is None and endpoint.method == "POST" else body  # An agent of 0.2.0 needs a body.
    headers = {"If-Match": if_match} if if_match else {}
    connection = http.client.HTTPConnection("localhost")
    try:
        begin_request(connection, agent, endpoint.method, endpoint.path, content, timeout=timeout, headers=headers)
        response = connection.getresponse()
        text = response.read()
    except (OSError, http.client.HTTPException) as err:
        raise connection_error(err, agent, doing, timeout) from None
    except KeyboardInterrupt:
        if endpoint.method != "GET":
            print(file=sys.stderr)
            print_error(Message("interrupted. The agent may continue to {}. Check before you try again", doing))
        raise
    finally:
        connection.close()
    if response.status == 401 and agent.head and not agent.token and endpoint.path.startswith(_OBJECT_ROUTES):
        raise CliError(f"cannot {doing} of another head: {_OBJECTS_HINT}", ExitStatus.DENIED)
    envelope = parse_envelope(response.status, text, agent, doing, partial)
    add_missing_fields(endpoint.path, envelope)
    return ApiResponse(endpoint, envelope, response)


def send_request(
    connection: http.client.HTTPConnection,
    agent: AgentEndpoint,
    method: str,
    route: str,
    body: Any = None,
    *,
    timeout: float = DEFAULT_TIMEOUT,
) -> http.client.HTTPResponse:
    """Send a request and wait for the headers of the answer. Raises OSError or HTTPException."""
    begin_request(connection, agent, method, route, body, timeout=timeout, headers={})
    return connection.getresponse()


def begin_request(
    connection: http.client.HTTPConnection,
    agent: AgentEndpoint,
    method: str,
    route: str,
    body: Any = None,
    *,
    timeout: float = DEFAULT_TIMEOUT,
    headers: Mapping[str, str],
) -> None:
    """Connect, and send a request. Raises OSError."""
    headers = {**headers, "X-Head": agent.head} if agent.head else dict(headers)
    if agent.head and agent.token:
        headers["Authorization"] = f"Bearer {agent.token}"
    if agent.question:
        headers[QUESTION_HEADER] = agent.question
    connection.sock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    connection.sock.settimeout(agent.timeout or timeout)
    call_with_address(connection.sock.connect, agent.socket)
    content = body if body is None or isinstance(body, bytes) else _encode(body)
    connection.request(method, f"/api/v1{route}", content, headers)


def connection_error(
    err: OSError | http.client.HTTPException, agent: AgentEndpoint, doing: Text, timeout: float = DEFAULT_TIMEOUT
) -> CliError:
    """Return the CliError for a request without an answer."""
    if isinstance(err, PermissionError):
        reason = f"{agent.socket} is not open to you: become root, or a member of the group clusterware-admin"
        return CliError(Message("cannot {}: {}", doing, reason), ExitStatus.DENIED)
    if isinstance(err, TimeoutError):
        reason = f"no answer within {agent.timeout or timeout:g} s. The agent may continue. To wait longer: --timeout"
    else:
        why = getattr(err, "strerror", None) or str(err) or "no answer"
        origin = ", which CW_HEADCTL_SOCKET names" if agent.socket == os.environ.get("CW_HEADCTL_SOCKET") else ""
        reason = f"no agent answers on {agent.socket}{origin} ({why})"
    return CliError(Message("cannot {}: {}", doing, reason), ExitStatus.UNREACHABLE, hint=DOCTOR_HINT)


def parse_envelope(
    status: int, text: bytes, agent: AgentEndpoint, doing: Text, partial: Collection[int] = ()
) -> dict[str, Any]:
    """Parse an answer. Raises CliError if it is an error, or not from the agent."""
    try:
        envelope = json.loads(text)
    except (ValueError, RecursionError):
        envelope = None
    if not isinstance(envelope, dict):
        raise CliError(f"cannot {doing}: {agent.socket} is not the socket of an agent (HTTP {status}). Check --socket")
    if status < 400 or (status in partial and isinstance(envelope.get("data"), list)):
        return envelope
    if status == 401 and agent.head and not agent.token:
        raise CliError(Message("cannot {} of another head: {}", doing, _TOKEN_HINT), ExitStatus.DENIED)
    reason = _with_action(Message.from_steps(read_steps(envelope.get("steps")), str(envelope.get("reason"))), doing)
    code = str(envelope.get("code"))
    hint, exit_status = _HINTS.get(code, ""), _EXIT_STATUSES.get(status, ExitStatus.FAILED)
    if code == "unreachable" and agent.head:  # A refused join has this code, too.
        hint = Message(". On that head, run: {}", command("systemctl", "status", _UNIT, on=agent.head))
        exit_status = ExitStatus.UNREACHABLE
    names_next_step = any(one.words[0] == CTL for one in reason.commands)
    raise CliError(reason, exit_status, status, code, "" if names_next_step else hint)


def _with_action(reason: Message, doing: Text) -> Message:
    """Begin a reason with what failed, unless it says so itself, and leave out its full stop."""
    parts = list(reason.parts)
    if parts and isinstance(first := parts[0], Part):
        parts[0] = replace(first, text=first.text.removeprefix("cannot do that: "))
    if parts and isinstance(last := parts[-1], Part) and (last.kind == "words" or len(parts) == 1):
        parts[-1] = replace(last, text=last.text.removesuffix("."))
    reason = Message.of(*parts)
    return reason if str(reason).startswith("cannot ") else Message("cannot {}: {}", doing, reason)


def get_cluster_info(agent: AgentEndpoint, doing: Text) -> AgentSummary:
    """Return the database, the CA, the version and the `run` of the agent. Raises CliError."""
    from agent.cluster.wire import DESCRIBE_AGENT  # `doctor` needs no msgspec.

    return request(agent, DESCRIBE_AGENT, doing=doing, timeout=10.0).data


@after_changes()
def wait_for_restart(agent: AgentEndpoint, run: str | None, doing: Text) -> None:
    """Wait until the agent has another `run` and can write. Raises CliError after 90 s, or if the head is removed."""
    if run is None:  # An agent without this id makes its changes without a restart.
        return
    end = deadline = time.monotonic() + _RESTART_TIMEOUT
    reply = None
    while time.monotonic() < end:
        try:
            if get_cluster_info(agent, doing).run != run:
                reply = request(agent, basic_endpoints.LIST_HEADS, doing=doing, timeout=10.0)
                is_removed = bool(reply.raw_meta.get("problem"))
                if reply.stale_seconds is None and not is_removed:
                    return
                end = min(end, time.monotonic() + _REMOVED_TIMEOUT) if is_removed else deadline
        except CliError as err:
            if err.exit_status is ExitStatus.DENIED:
                raise
        time.sleep(0.2)
    if reply is not None:
        waiting = Message("the database has no quorum. The agent continues when it is back. Run: {}", ctl("status"))
        raise CliError(Message("cannot {}: {}", doing, reply.raw_meta.get("problem") or waiting))
    raise CliError(
        Message(
            "cannot {}: timeout after {} s waiting for the agent to restart. Run: {}",
            doing,
            f"{_RESTART_TIMEOUT:g}",
            command("journalctl", "-u", _UNIT),
        ),
        ExitStatus.UNREACHABLE,
    )


def get_doctor_report(agent: AgentEndpoint, doing: Text) -> dict[str, Any]:
    """Return the agent's report on its head. Raises CliError."""
    return dict(request(agent, basic_endpoints.SHOW_REPORT, doing=doing, timeout=DOCTOR_TIMEOUT).envelope["data"])
