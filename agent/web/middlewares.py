"""The middlewares, in the order in which a request passes them. `ApiApplication` chains them."""

import asyncio
from collections.abc import Awaitable, Callable
from http import HTTPStatus

from aiohttp import web
from aiohttp.typedefs import Handler, Middleware

from agent.base import errors
from agent.base.text.advice import Text
from agent.config import LiveConfig
from agent.web.access.authorization import Authorizer
from agent.web.access.dev_refusals import adapt_error, advise_socket
from agent.web.access.ignored_bodies import check_means_all
from agent.web.access.request_checks import (
    check_cross_site,
    check_expectation,
    check_header_size,
    check_http_version,
    check_query,
)
from agent.web.access.request_log import DENIED_STATUSES, RequestLog, RequestLogger
from agent.web.cluster.access import ClusterAccess
from agent.web.connections.connection import HttpConnection
from agent.web.metrics.counters import HttpMetrics
from agent.web.request.context import Caller, Result, read_body
from agent.web.request.ids import RequestIds
from agent.web.response.envelope import error_response, internal_error_response, success_response
from agent.web.router import Route, RouteAccess, RouteMap, find_route

# Passed inwards, to later middlewares and to the handler.
LOG_ENTRY = web.RequestKey("log_entry", RequestLog)
ROUTE = web.RequestKey("route", Route)
CALLER = web.RequestKey("caller", Caller)
REAUTHORIZE: web.RequestKey[Callable[[], Caller]] = web.RequestKey("reauthorize")

# Passed outwards, beside the response. It is optional.
AFTER_RESPONSE: web.RequestKey[Callable[[], Awaitable[object]]] = web.RequestKey("after_response")


def finish_response(is_stopping: Callable[[], bool]) -> Middleware:
    """Decide whether the connection stays open, and run what the handler has left for after the response."""

    @web.middleware
    async def finish(request: web.Request, handler: Handler) -> web.StreamResponse:
        connection = request.protocol if isinstance(request.protocol, HttpConnection) else None
        try:
            response = await handler(request)
        finally:
            if connection is not None:
                connection.end_request()
        is_body_withheld = "Expect" in request.headers and not request.content.is_eof()  # It may never come.
        if (is_stopping() or is_body_withheld) and not response.prepared:
            response.force_close()
        if after_response := request.pop(AFTER_RESPONSE, None):
            await response.prepare(request)
            if response.status == HTTPStatus.SWITCHING_PROTOCOLS and connection is not None:
                connection.end_http()
            else:
                await response.write_eof()
            await after_response()
        return response

    return finish


def log_request(logger: RequestLogger, request_ids: RequestIds, authorizer: Authorizer) -> Middleware:
    """Give the request its id, and write its line in the journal."""

    @web.middleware
    async def log(request: web.Request, handler: Handler) -> web.StreamResponse:
        request_ids.assign(request.headers.get("X-Request-Id"))
        entry = logger.start(request)
        request[LOG_ENTRY] = entry
        try:
            response = await handler(request)
        except asyncio.CancelledError:
            logger.log_cancelled(entry)
            raise
        finally:
            del request[LOG_ENTRY]  # It refers back to the request, whose body would wait for the garbage collector.
        if response.status in DENIED_STATUSES:
            await logger.set_denied_caller(entry, entry.caller or authorizer.identify_peer(request))
        logger.log_response(entry, response.status)
        return response

    return log


def measure_request(metrics: HttpMetrics) -> Middleware:
    """Count and time the request for /metrics."""

    @web.middleware
    async def measure(request: web.Request, handler: Handler) -> web.StreamResponse:
        metrics.in_flight += 1
        try:
            response = await handler(request)
        finally:
            metrics.in_flight -= 1
        entry = request[LOG_ENTRY]
        metrics.observe(entry.route_path, request, response, entry.elapsed, entry.error)
        return response

    return measure


def answer_errors(live: LiveConfig, cluster: ClusterAccess, logger: RequestLogger, metrics: HttpMetrics) -> Middleware:
    """Turn every exception into a response in the JSON envelope."""

    @web.middleware
    async def catch(request: web.Request, handler: Handler) -> web.StreamResponse:
        clock_problem = cluster.clock_problem()  # A later one must not hide that a change may have been made.
        try:
            return await handler(request)
        except errors.AgentError as err:
            error = adapt_error(_explain_error(err, cluster, clock_problem), live.mode)
            request[LOG_ENTRY].error = error.with_traceback(None)  # Its frames would keep the request alive.
            return await _build_error_response(request, error, live, metrics)
        except Exception:  # noqa: BLE001  log_exception logs the traceback
            logger.log_exception(request[LOG_ENTRY])
            return internal_error_response()

    return catch


def resolve_route(routes: RouteMap) -> Middleware:
    """Look up the declaration of the route that aiohttp has matched. OPTIONS has no route, and is answered here."""

    @web.middleware
    async def resolve(request: web.Request, handler: Handler) -> web.StreamResponse:
        check_header_size(request)
        check_http_version(request)
        try:
            route = find_route(request.match_info, routes)
        except errors.MethodNotAllowed as err:
            if request.method != "OPTIONS":
                raise
            return success_response(Result({"methods": list(err.allowed)}, headers={"Allow": ", ".join(err.allowed)}))
        request[ROUTE] = route
        request[LOG_ENTRY].route = route
        return await handler(request)

    return resolve


def authorize_caller(authorizer: Authorizer, logger: RequestLogger) -> Middleware:
    """Refuse a caller who may not use the route. Only this sets CALLER, without which no handler can run."""

    @web.middleware
    async def authorize(request: web.Request, handler: Handler) -> web.StreamResponse:
        route = request[ROUTE]
        if route.is_write:
            check_cross_site(request)
        check_access = authorizer.bind(route, request)
        caller = check_access()
        request[CALLER] = caller
        request[REAUTHORIZE] = check_access
        await logger.set_caller(request[LOG_ENTRY], caller)
        if (caller.head_uid or caller.claims) and isinstance(request.protocol, HttpConnection):
            request.protocol.mark_authenticated(head=caller.head_uid is not None)
        return await handler(request)

    return authorize


def validate_request(live: LiveConfig) -> Middleware:
    """Refuse parameters, expectations and bodies that the handler would silently ignore."""

    @web.middleware
    async def validate(request: web.Request, handler: Handler) -> web.StreamResponse:
        route = request[ROUTE]
        check_query(route, request)
        check_expectation(request)
        if route.removes_many and request.body_exists:
            check_means_all(route, request.query, await read_body(request, live.config.api.max_body))
        return await handler(request)

    return validate


def _explain_error(error: errors.AgentError, cluster: ClusterAccess, clock_problem: Text | None) -> errors.AgentError:
    """Replace the advice of an error, if the state of the cluster shows another cause."""
    if error.code == "no-quorum" and (removed := cluster.removal()):  # The quorum will not return.
        return errors.Unavailable(removed, code=error.code)
    if error.code in ("no-quorum", "two-heads") and clock_problem:
        return type(error)(clock_problem, code=error.code)  # The usual advice, a recovery, splits the cluster.
    return cluster.explain_timeout(error)


async def _build_error_response(
    request: web.Request, error: errors.AgentError, live: LiveConfig, metrics: HttpMetrics
) -> web.Response:
    """Return the response. Only the client gets its request back as a command: the log must not advise it."""
    is_for_heads = ROUTE in request and request[ROUTE].access in (RouteAccess.KNOWN_HEAD, RouteAccess.HEAD_CERTIFICATE)
    is_stranger = error.code == "not-a-known-head" and CALLER not in request
    must_close = error.code == "bad-http"  # It is not certain where the next request begins.
    if live.mode.advises_socket and is_for_heads and is_stranger:
        error = await advise_socket(error, request, live.config.api.socket)
        must_close = request.body_exists  # It may have been malformed, or read only in part.
    response = error_response(error, metrics)
    if must_close:
        response.force_close()
    return response
