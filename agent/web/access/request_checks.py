"""Checks of a request's version, headers and query, which are the same for all routes."""

from aiohttp import web

from agent.base import errors
from agent.web.connections.connection import MAX_BYTES_AHEAD, MAX_HEADER_LINE_BYTES, MAX_HEADER_LINES
from agent.web.router import Route

EXPECT_REFUSED = "this agent does not support this Expect header. Leave it out"
BAD_HTTP = (
    f"the request is not valid HTTP. A header may have {MAX_HEADER_LINES} lines of {MAX_HEADER_LINE_BYTES} bytes each, "
    f"and {MAX_BYTES_AHEAD} bytes in total"
)


def check_header_size(request: web.BaseRequest) -> None:
    """Raise BadRequest for a header above the limit. The connection stops only one that is still incomplete."""
    request_line = len(f"{request.method} {request.raw_path} HTTP/1.1\r\n")
    fields = sum(len(name) + len(b": ") + len(value) + len(b"\r\n") for name, value in request.raw_headers)
    if request_line + fields + len(b"\r\n") > MAX_BYTES_AHEAD:
        raise errors.BadRequest(BAD_HTTP, code="bad-http")


def check_http_version(request: web.BaseRequest) -> None:
    """Raise BadRequest for requests that two programs may read differently (RFC 9112, 6.1)."""
    if request.version < (1, 0):
        raise errors.BadRequest("this agent supports HTTP/1.0 and HTTP/1.1", code="bad-http")
    if request.version < (1, 1) and "Transfer-Encoding" in request.headers:
        raise errors.BadRequest("HTTP/1.0 has no Transfer-Encoding. Send a Content-Length", code="bad-http")


def check_cross_site(request: web.BaseRequest) -> None:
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


def check_query(route: Route, request: web.BaseRequest) -> None:
    """Raise InvalidValue for an unknown parameter: a mistyped ?dry_run=1 must not remove anything."""
    if not request.rel_url.raw_query_string:
        return
    known = (*route.flags, *route.parameters)
    if unknown := sorted(set(request.query) - set(known)):
        hint = f"Known are {', '.join(known)}" if known else "This path has no parameters"
        raise errors.InvalidValue(f"unknown parameter ?{unknown[0][:40]}. {hint}", code="unknown-parameter")


def check_expectation(request: web.BaseRequest) -> None:
    """Raise InvalidValue for any expectation but 100-continue (RFC 9110, 10.1.1), which `read_body` answers."""
    if request.headers.get("Expect", "100-continue").lower() != "100-continue":
        raise errors.InvalidValue(EXPECT_REFUSED, code="expectation")
