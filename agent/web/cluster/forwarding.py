"""X-Head: forwards a request from the Unix socket to another head, with this head's certificate."""

import re
from collections.abc import Mapping
from urllib.parse import quote

from agent.base.api.wire import SEARCH_ID_HEADER
from agent.base.errors import AgentError, Forbidden, InvalidValue, Unauthorized
from agent.base.text.advice import Message, head
from agent.config import Config
from agent.log.setup import CALLER, REQUEST_ID
from agent.peers.messages import MAX_RELAYED_BYTES, PeerClient, PeerResponse
from agent.web.connections.event_streams import EVENT_STREAM_TYPE, split_at_events
from agent.web.request.context import RequestContext, Result, read_body
from agent.web.request.json_bodies import is_absent_body, parse_object
from agent.web.router import API_PREFIX, Route, RouteAccess

OPERATOR_HEADER = "X-Operator"
"""The operator who sent the request, for the other head's journal. It has no influence on access."""
OPERATOR_NAME_HEADER = "X-Operator-Name"
"""That operator's user name, percent-encoded. A head of 0.17.0 would drop an X-Operator that is longer."""
OUTCOME_HEADER = "X-Outcome"
"""In the response, for the journal of the head that has forwarded."""
_OUTCOME_PATTERN = re.compile(r"changed=([01]), kept=([0-9]{1,9})")
_REQUEST_HEADERS = ("Authorization", "If-Match", SEARCH_ID_HEADER)
_RESPONSE_HEADERS = ("ETag", "Location", "Allow", "Cache-Control", "WWW-Authenticate", "X-Stale")
_EXTRA_TIMEOUT = 30.0
"""Seconds beyond `services.timeout`, the longest job of the other head."""
_OPERATOR_PATTERN = re.compile(r"[\w =@.:-]{1,80}")


async def forward(
    route: Route, request: RequestContext, uid: str, peers: PeerClient, config: Config
) -> tuple[Result, AgentError | None]:
    """Send the request to another head. Returns its response, and its error for this head's journal.

    Raises Forbidden, InvalidValue or Unauthorized if the request cannot be forwarded; NotFound and Unavailable.
    """
    _check_forwardable(route, request, uid)
    http = request.http
    raw = await read_body(http, config.api.max_body)
    headers = {name: http.headers[name] for name in _REQUEST_HEADERS if name in http.headers}
    headers |= operator_headers(request, config.head.uid)
    path = http.rel_url.raw_path_qs.removeprefix(API_PREFIX)
    if EVENT_STREAM_TYPE in route.media_types and http.method == "GET":
        return await _forward_stream(request, peers, uid, path, headers)
    response = await peers.request(
        uid,
        http.method,
        path,
        None if is_absent_body(raw) else parse_object(raw),
        timeout=config.services.timeout + _EXTRA_TIMEOUT,
        headers=headers,
        largest=MAX_RELAYED_BYTES,
        is_relayed=True,
    )
    if outcome := _OUTCOME_PATTERN.fullmatch(response.headers.get(OUTCOME_HEADER, "")):
        request.record_outcome(changed=outcome[1] == "1", kept=int(outcome[2]))
    return _peer_result(response)


def format_outcome(audit_fields: Mapping[str, object]) -> str:
    """Return the value of OUTCOME_HEADER."""
    return f"changed={audit_fields['changed']}, kept={audit_fields.get('kept') or 0}"


def operator_headers(request: RequestContext, self_uid: str) -> dict[str, str]:
    """Return the headers with which another head logs the request's id, and who sent it."""
    headers = {"X-Request-Id": REQUEST_ID.get() or ""}
    if request.caller.uid is not None:
        headers[OPERATOR_HEADER] = f"uid {request.caller.uid} on head {self_uid}"
        if user := CALLER.get().get("local_user"):
            headers[OPERATOR_NAME_HEADER] = quote(user, errors="replace")
    return headers


async def _forward_stream(
    request: RequestContext, peers: PeerClient, uid: str, path: str, headers: Mapping[str, str]
) -> tuple[Result, AgentError | None]:
    async with peers.stream(uid, path, headers) as response:
        if isinstance(response, PeerResponse):
            return _peer_result(response)
        return await request.stream(split_at_events(response)), None


def _check_forwardable(route: Route, request: RequestContext, uid: str) -> None:
    if not request.caller.local:
        raise InvalidValue("X-Head works only on the Unix socket. Over TLS, ask that head itself", code="another-head")
    if route.access in (RouteAccess.LOCAL, RouteAccess.ROOT):
        raise Forbidden(
            Message(
                t"only the Unix socket of {head(uid, 'head ')} answers this request. Log in there and use cw-headctl"
            ),
            code="local-only",
        )
    if not route.is_forwardable or "Upgrade" in request.http.headers:
        raise InvalidValue(
            Message(t"this request cannot be forwarded. Ask {head(uid, 'head ')} itself, over TLS"),
            code="another-head",
        )
    if route.access is RouteAccess.TOKEN and "Authorization" not in request.http.headers:
        raise Unauthorized(
            Message(t"{head(uid, 'head ')} needs a token for this request. Add: Authorization: Bearer <token>")
        )


def parse_operator(value: str | None) -> str | None:
    """Return the header's value if it is safe to log."""
    return value if value and _OPERATOR_PATTERN.fullmatch(value) else None


def _peer_result(response: PeerResponse) -> tuple[Result, AgentError | None]:
    by_name = {name.lower(): value for name, value in response.headers.items()}
    # aiohttp cannot send a header with other characters, and the client would get no response.
    headers = {
        name: value
        for name in _RESPONSE_HEADERS
        if (value := by_name.get(name.lower())) is not None and value.isascii() and value.isprintable()
    }
    body = dict(response.envelope) or b""
    error = AgentError(response.reason, code=response.code) if response.status >= 400 else None
    return Result(status=response.status, body=body, headers=headers), error
