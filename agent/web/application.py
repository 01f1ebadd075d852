"""The aiohttp application. One middleware authorizes, answers and logs every request."""

from __future__ import annotations

import asyncio
import re
import secrets
from collections.abc import Callable, Sequence
from http import HTTPStatus
from itertools import count

import structlog
from aiohttp import web
from aiohttp.typedefs import Handler
from msgspec import Struct

from agent.base import errors
from agent.base.advice import Text
from agent.base.forms import normalize_uid
from agent.config import LiveConfig
from agent.log.setup import REQUEST_ID
from agent.peers.messages import PeerClient
from agent.web.authorization import Authorizer
from agent.web.cluster_scope import ListHeads, answer_in_scope
from agent.web.connection_limits import ConnectionLimits
from agent.web.connections import HttpConnection
from agent.web.dev_refusals import adapt_error, advise_socket
from agent.web.envelope import error_response, internal_error_response, success_response
from agent.web.event_streams import EventStreams
from agent.web.forwarding import OUTCOME_HEADER, format_outcome, forward
from agent.web.http_metrics import HttpMetrics
from agent.web.ignored_bodies import check_means_all
from agent.web.request_context import RequestContext, Result, read_body
from agent.web.request_log import DENIED_STATUSES, RequestLog, RequestLogger
from agent.web.router import SCOPE, Route, RouteAccess, add_routes, find_route
from agent.web.transfers import OpenTransfers

log = structlog.get_logger()

_SERVER_HEADER = "clusterware-head-agent"
_REQUEST_ID_PATTERN = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,63}")
_STATUSES_WITHOUT_BODY = (HTTPStatus.SWITCHING_PROTOCOLS, HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED)
_EXPECT_REFUSED = "this agent does not support this Expect header. Leave it out"
_BAD_HTTP = "the request is not valid HTTP. A header may have 128 lines of 8190 bytes each, and 32768 bytes in total"


class ClusterAccess(Struct, frozen=True):
    """What every request may need of the cluster: the other heads, and the state of the quorum."""

    peers: PeerClient
    list_heads: ListHeads
    staleness: Callable[[], float | None]
    """Returns the age of the records in seconds while the database has no quorum, otherwise None."""
    removal: Callable[[], Text | None]
    """Returns what to do if this head was removed from its cluster."""
    clock_problem: Callable[[], Text | None]
    """Returns what to do if the database has no quorum and the clocks of the heads differ."""
    explain_timeout: Callable[[errors.AgentError], errors.AgentError] = lambda error: error
    """Rewords an error that may only mean that this agent is starved."""


class ApiApplication:
    """Answers every request. After `stop`, each response closes its connection."""

    def __init__(
        self,
        routes: Sequence[Route],
        authorizer: Authorizer,
        live: LiveConfig,
        cluster: ClusterAccess,
        http_metrics: HttpMetrics,
        connection_limits: ConnectionLimits,
        streams: EventStreams,
        on_stop: Callable[[], None],
    ) -> None:
        self._live = live
        self._cluster = cluster
        self._streams = streams
        self._transfers = OpenTransfers()
        self._on_stop = on_stop
        self._authorizer = authorizer
        self.app = web.Application(middlewares=[self.handle_request])
        self.app.on_response_prepare.append(self._prepare_response)
        self._routes = add_routes(self.app.router, routes, _unreachable_handler)
        self._request_logger = RequestLogger(live)
        self._request_numbers = count(1)
        self._request_id_prefix = secrets.token_hex(4)
        self.http_metrics = http_metrics
        self.connection_limits = connection_limits
        self.is_stopping = False

    def stop(self) -> None:
        """Close connections after their next response. Call `on_stop`, and end all streams and transfers."""
        self.is_stopping = True
        self._on_stop()
        self._streams.close()
        self._transfers.stop()

    @web.middleware
    async def handle_request(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        """Answer one request in the envelope, also if it fails."""
        self._set_request_id(request.headers.get("X-Request-Id"))
        entry = self._request_logger.start(request)
        after_response = None
        error: errors.AgentError | None = None
        clock_problem = self._cluster.clock_problem()  # A later one must not hide that a change may have been made.
        self.http_metrics.in_flight += 1
        try:
            result, error = await self._handle(request, entry)
            response = success_response(result, self.http_metrics)
            if entry.is_on_behalf_of_operator and "changed" in entry.audit_fields:
                response.headers[OUTCOME_HEADER] = format_outcome(entry.audit_fields)
            after_response = result.after_response
        except errors.AgentError as err:
            error = err
            if err.code == "no-quorum" and (removed := self._cluster.removal()):  # The quorum will not return.
                error = errors.Unavailable(removed, code=err.code)
            elif err.code in ("no-quorum", "two-heads") and clock_problem:
                error = type(err)(clock_problem, code=err.code)  # The usual advice, a recovery, splits the cluster.
            else:
                error = self._cluster.explain_timeout(err)
            error = adapt_error(error, self._live.mode)
            response = await self._answer_error(request, entry, error)
            if err.code == "bad-http":  # It is not certain where the next request begins.
                response.force_close()
        except Exception:  # noqa: BLE001  log_exception logs the traceback
            self._request_logger.log_exception(entry)
            response = internal_error_response()
        except asyncio.CancelledError:
            self._request_logger.log_cancelled(entry)
            raise
        finally:
            self.http_metrics.in_flight -= 1
            if isinstance(request.protocol, HttpConnection):
                request.protocol.end_request()
        self.http_metrics.observe(entry.route_path, request, response, entry.elapsed, error)
        if response.status in DENIED_STATUSES:
            await self._request_logger.set_denied_caller(entry, entry.caller or self._authorizer.identify_peer(request))
        self._request_logger.log_response(entry, response.status, error)
        is_body_withheld = "Expect" in request.headers and not request.content.is_eof()  # It may never come.
        if (self.is_stopping or is_body_withheld) and not response.prepared:
            response.force_close()
        if after_response is not None:
            await response.prepare(request)
            if response.status == HTTPStatus.SWITCHING_PROTOCOLS and isinstance(request.protocol, HttpConnection):
                request.protocol.end_http()
            else:
                await response.write_eof()
            await after_response()
        return response

    async def _answer_error(self, request: web.Request, entry: RequestLog, error: errors.AgentError) -> web.Response:
        """Return the response. Only the client gets its request back as a command: the log must not advise it."""
        is_for_heads = entry.route is not None and entry.route.access is RouteAccess.KNOWN_HEAD
        is_stranger = error.code == "not-a-known-head" and entry.caller is None
        if not (self._live.mode.advises_socket and is_for_heads and is_stranger):
            return error_response(error, self.http_metrics)
        response = error_response(await advise_socket(error, request, self._live.config.api.socket), self.http_metrics)
        if request.body_exists:  # It may have been malformed, or read only in part.
            response.force_close()
        return response

    async def _handle(self, request: web.Request, entry: RequestLog) -> tuple[Result, errors.AgentError | None]:
        """Authorize the request and call its handler, or forward it. Returns also the error of another head."""
        _check_http_version(request)
        if request.method == "OPTIONS":
            return self._handle_options(request), None
        route = entry.route = find_route(request.match_info, self._routes)
        if route.is_write:
            _check_cross_site(request)
        authorize = self._authorizer.bind(route, request)
        caller = authorize()
        await self._request_logger.set_caller(entry, caller)
        if (caller.head_uid or caller.claims) and isinstance(request.protocol, HttpConnection):
            request.protocol.mark_authenticated(head=caller.head_uid is not None)
        _check_query(route, request)
        _check_expectation(request)
        config, cluster = self._live.config, self._cluster
        if route.removes_many and request.body_exists:
            check_means_all(route, request.query, await read_body(request, config.api.max_body))
        context = RequestContext(
            request,
            caller,
            authorize,
            config.api.max_body,
            self.http_metrics,
            self._streams,
            self._transfers,
            entry.audit_fields,
        )
        head = normalize_uid(request.headers["X-Head"]) if "X-Head" in request.headers else "self"
        if head not in ("self", config.head.uid):
            return await forward(route, context, head, cluster.peers, config)
        if SCOPE in route.parameters:
            return await answer_in_scope(route, context, cluster.peers, cluster.list_heads, config.head.uid), None
        result = await route.handler(context)
        if entry.is_write:
            entry.audit_fields.setdefault("changed", 1)  # Unless the handler has recorded another outcome.
        return result, None

    def handle_protocol_error(
        self, request: web.BaseRequest, status: int, exc: BaseException | None
    ) -> web.StreamResponse:
        """Answer input that is not HTTP. The connection is closed afterwards."""
        self._set_request_id(None)
        if status < 500:
            error = errors.BadRequest(_BAD_HTTP, code="bad-http")
            response = error_response(error)
            self._request_logger.log_response(self._request_logger.start(request), response.status, error)
        else:
            log.error("Connection raised an exception", exc_info=exc)
            response = internal_error_response()
        self.http_metrics.observe(None, request, response, 0.0)
        self._add_headers(request, response)
        response.force_close()
        return response

    async def _prepare_response(self, request: web.Request, response: web.StreamResponse) -> None:
        """Add the common headers. Replace aiohttp's own plain text for an unknown Expect header on an unknown path."""
        if isinstance(response, web.HTTPException):
            self._set_request_id(request.headers.get("X-Request-Id"))
            refused = error_response(errors.InvalidValue(_EXPECT_REFUSED, code="expectation"))
            response.body, response.content_type, response.charset = refused.body, refused.content_type, None
            # aiohttp has already set the length of its own text.
            request.writer.length = refused.content_length
            response.headers["Content-Length"] = str(refused.content_length)
        if _is_close_delimited(request, response):
            # aiohttp would keep the connection open for an HTTP/1.0 client that asks for keep-alive.
            response.force_close()
            response.headers["Connection"] = "close"
        self._add_headers(request, response)

    def _add_headers(self, request: web.BaseRequest, response: web.StreamResponse) -> None:
        response.headers["X-Request-Id"] = REQUEST_ID.get() or ""
        response.headers["Server"] = _SERVER_HEADER
        if request.method in ("GET", "HEAD") and "X-Stale" not in response.headers:
            age = self._cluster.staleness()
            if age is not None:
                response.headers["X-Stale"] = str(int(age))

    def _set_request_id(self, requested: str | None) -> None:
        if requested is None or not _REQUEST_ID_PATTERN.fullmatch(requested):
            requested = f"{self._request_id_prefix}-{next(self._request_numbers):x}"
        REQUEST_ID.set(requested)

    def _handle_options(self, request: web.Request) -> Result:
        try:
            find_route(request.match_info, self._routes)
        except errors.MethodNotAllowed as err:
            return Result({"methods": list(err.allowed)}, headers={"Allow": ", ".join(err.allowed)})
        raise AssertionError("no route has the method OPTIONS")


async def _unreachable_handler(_: web.Request) -> web.StreamResponse:
    raise AssertionError("the middleware answers every request")


def _is_close_delimited(request: web.BaseRequest, response: web.StreamResponse) -> bool:
    """Return whether only the close of the connection can mark the end of the body (RFC 9112, 6.3)."""
    if request.method == "HEAD" or response.status in _STATUSES_WITHOUT_BODY:
        return False
    return "Content-Length" not in response.headers and "Transfer-Encoding" not in response.headers


def _check_http_version(request: web.BaseRequest) -> None:
    """Raise BadRequest for requests that two programs may read differently (RFC 9112, 6.1)."""
    if request.version < (1, 0):
        raise errors.BadRequest("this agent supports HTTP/1.0 and HTTP/1.1", code="bad-http")
    if request.version < (1, 1) and "Transfer-Encoding" in request.headers:
        raise errors.BadRequest("HTTP/1.0 has no Transfer-Encoding. Send a Content-Length", code="bad-http")


def _check_cross_site(request: web.BaseRequest) -> None:
    """Raise Forbidden for a browser's request that another site's page sent.

    `ssh -L 8080:/run/clusterware-head-agent.sock` opens the Unix socket to every page in that browser. A browser sends
    `Sec-Fetch-Site` to localhost and over TLS. It leaves this out for a page whose own name resolves to 127.0.0.1 (DNS
    rebinding), so `Origin` alone is refused too. Other clients send neither.

    Reads are not checked: without `Access-Control-Allow-Origin`, which the agent never sends, a browser does not show
    the answer to another site's page.
    """
    site = request.headers.get("Sec-Fetch-Site")
    if site in ("same-origin", "none") or (site is None and "Origin" not in request.headers):
        return
    raise errors.Forbidden(
        "a page of another site sent this request. Nothing was changed. Use cw-headctl or curl", code="cross-site"
    )


def _check_query(route: Route, request: web.BaseRequest) -> None:
    """Raise InvalidValue for an unknown parameter: a mistyped ?dry_run=1 must not remove anything."""
    if not request.rel_url.raw_query_string:
        return
    known = (*route.flags, *route.parameters)
    if unknown := sorted(set(request.query) - set(known)):
        hint = f"Known are {', '.join(known)}" if known else "This path has no parameters"
        raise errors.InvalidValue(f"unknown parameter ?{unknown[0][:40]}. {hint}", code="unknown-parameter")


def _check_expectation(request: web.BaseRequest) -> None:
    """Raise InvalidValue for any expectation but 100-continue (RFC 9110, 10.1.1), which `read_body` answers."""
    if request.headers.get("Expect", "100-continue").lower() != "100-continue":
        raise errors.InvalidValue(_EXPECT_REFUSED, code="expectation")
