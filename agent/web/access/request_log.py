"""Logs requests. Lines with AUDIT=1 are the audit: every attempt to change something, and denied requests."""

from dataclasses import dataclass, field
from time import monotonic
from typing import Any
from urllib.parse import unquote

import structlog
from aiohttp import web

from agent.base.errors import AgentError
from agent.base.host.accounts import USER_NAMES
from agent.base.jobs.outage import RepeatedRefusals
from agent.base.text.advice import Worded
from agent.base.text.forms import YES
from agent.config import LiveConfig
from agent.log.setup import CALLER
from agent.tls.peer_authentication import normalize_address
from agent.web.cluster.forwarding import OPERATOR_HEADER, OPERATOR_NAME_HEADER, parse_operator
from agent.web.request.context import Caller
from agent.web.request.token_claims import MissingPermission, RejectedToken
from agent.web.router import Route, RouteAccess

log = structlog.get_logger()

DENIED_STATUSES = frozenset({401, 403})
_MAX_USER_NAME = 256
"""Characters, as LOGIN_NAME_MAX."""


@dataclass(slots=True)
class RequestLog:
    """The log fields of one request."""

    request: web.BaseRequest
    started_at: float
    route: Route | None = None
    caller: Caller | None = None
    error: AgentError | None = None
    audit_fields: dict[str, Any] = field(default_factory=dict)

    @property
    def route_path(self) -> str | None:
        """The path of the route. None for an unknown path."""
        return self.route.path if self.route is not None else None

    @property
    def elapsed(self) -> float:
        """Seconds since the request began."""
        return monotonic() - self.started_at

    @property
    def is_dry_run(self) -> bool:
        """Return whether the request only asks what it would change."""
        has_flag = self.route is not None and "dry_run" in self.route.flags
        return has_flag and self.request.query.get("dry_run", "0").strip().lower() in YES

    @property
    def is_write(self) -> bool:
        """Return whether the request would change something."""
        return self.route is not None and self.route.is_write and not self.is_dry_run

    @property
    def is_between_agents(self) -> bool:
        """Return whether another head's agent was admitted to a route that exists only for agents."""
        return self.caller is not None and self.route is not None and self.route.access is RouteAccess.OTHER_HEAD

    @property
    def target_head(self) -> str | None:
        """The head that X-Head names, on the Unix socket."""
        return self.request.headers.get("X-Head") if self.caller is not None and self.caller.local else None

    @property
    def is_on_behalf_of_operator(self) -> bool:
        """Return whether another head forwards the request of an operator."""
        return self.caller is not None and self.caller.head_uid is not None and OPERATOR_HEADER in self.request.headers


class RequestLogger:
    """Logs who requested what, from where, and with which result."""

    def __init__(self, live: LiveConfig) -> None:
        self._live = live
        self._refusals = RepeatedRefusals()

    def start(self, request: web.BaseRequest) -> RequestLog:
        """Begin a request. Until `set_caller`, its lines have only the client's address."""
        CALLER.set({"peer": _peer_address(request.remote)})
        return RequestLog(request, monotonic())

    async def set_caller(self, entry: RequestLog, caller: Caller) -> None:
        """Add the authorized caller to all further lines of the request."""
        entry.caller = caller
        await self._bind_caller(entry, caller, with_user_name=entry.is_write)

    async def set_denied_caller(self, entry: RequestLog, caller: Caller | None) -> None:
        """Add the user of a denied request on the Unix socket."""
        if caller is not None and caller.local:
            await self._bind_caller(entry, caller, with_user_name=True)

    async def _bind_caller(self, entry: RequestLog, caller: Caller, *, with_user_name: bool) -> None:
        user = await USER_NAMES.get(caller.uid) if with_user_name and caller.uid is not None else None
        CALLER.set(_caller_fields(entry.request, caller, user))

    def log_response(self, entry: RequestLog, status: int) -> None:
        """Log changes, errors, and requests between heads. Log successful reads at debug level."""
        own_uid = self._live.config.head.uid
        is_forwarded = entry.is_on_behalf_of_operator or entry.target_head not in (None, "self", own_uid)
        if status < 400 and not entry.is_write and not is_forwarded:
            log.debug("Request answered", method=entry.request.method, path=entry.request.path[:200], status=status)
            return
        fields = self._log_fields(entry, status)
        error = entry.error
        if isinstance(error, RejectedToken | MissingPermission):
            fields |= {"subject": error.claims.subject, "token_id": error.claims.token_id}
        if error is None:
            if status < 400 and entry.is_write:
                audit = entry.route.audit if entry.route else None
                log.info("Change applied", **fields, wording=audit.choose_wording(fields) if audit else None)
            elif status < 400 and entry.route and entry.route.is_polled:
                log.debug("Request forwarded between heads", **fields)
            elif status < 400:
                log.info("Request forwarded between heads", **fields)
        elif (error.code, status) == ("not-ready", 503) or entry.is_between_agents or self._is_transient(entry, error):
            fields.pop("audit", None)  # Health checks and other agents repeat their requests, and report what lasts.
            log.debug("Request refused", **fields, reason=error.reason)
        elif _is_routine(entry, error):
            log.info(
                "Request failed" if status >= 500 else "Request refused",
                **fields,
                code=error.code,
                reason=Worded(error.message),
            )
        else:
            log.warning(
                "Request failed" if status >= 500 else "Request refused",
                **fields,
                code=error.code,
                reason=Worded(error.message),
            )

    def log_exception(self, entry: RequestLog) -> None:
        """Log a bug with its traceback. Call it in the exception handler."""
        log.exception("Request raised an exception", **self._log_fields(entry, 500))

    def log_cancelled(self, entry: RequestLog) -> None:
        """Log a change that the stop of the agent interrupted. A part of it may be done."""
        if entry.is_write:
            log.warning("Request interrupted", **self._log_fields(entry, None))

    def _log_fields(self, entry: RequestLog, status: int | None) -> dict[str, Any]:
        """Return the fields of a line. `status` is None without a response."""
        is_audit = entry.route is not None and (entry.is_write or status in DENIED_STATUSES)
        return {
            **({"audit": 1} if is_audit else {}),
            **({"dry_run": 1} if entry.is_dry_run else {}),
            "method": entry.request.method,
            "route": entry.route_path,
            "path": entry.request.path[:200],
            **self._target_fields(entry),
            "status": status,
            "result": _result_word(status),
            "took": round(entry.elapsed, 4),
            **CALLER.get(),
        }

    def _target_fields(self, entry: RequestLog) -> dict[str, Any]:
        """Return the head, object, units or files that the request is about."""
        fields: dict[str, Any] = {}
        if (head := entry.target_head) is not None:
            fields["head_uid"] = self._resolve_self(head)
            if fields["head_uid"] != self._live.config.head.uid:
                fields |= {"forwarded_to": fields["head_uid"]}
        if isinstance(entry.request, web.Request) and entry.route is not None and entry.caller is not None:
            if (uid := entry.request.match_info.get("uid")) is not None:
                fields["head_uid" if entry.route.path.startswith("/head/") else "object"] = self._resolve_self(uid)
            fields |= entry.audit_fields
        return fields

    def _resolve_self(self, uid: str) -> str:
        return self._live.config.head.uid if uid == "self" else uid[:200]

    def _is_transient(self, entry: RequestLog, error: AgentError) -> bool:
        """Return whether the request will probably succeed when the other head repeats it."""
        if entry.route is None or not entry.route.has_transient_refusals:
            return False
        delay = self._live.config.heartbeat.timeout
        return not self._refusals.should_log(entry.request.remote or "", error.reason, delay)


def _is_routine(entry: RequestLog, error: AgentError) -> bool:
    """Return whether an error is part of scheduled work.

    A cleanup waits for its turn. A check asks a head that is off, and the findings tell whether that is a fault.
    """
    is_polled = entry.route is not None and entry.route.is_polled
    return error.code == "busy" or (is_polled and error.code == "unreachable")


def _peer_address(remote: str | None) -> str:
    """Return the client's address in its normal form, or "local"."""
    return (normalize_address(remote) if remote else None) or "local"


def _result_word(status: int | None) -> str:
    if status is None:
        return "unfinished"
    if status < 400:
        return "done"
    if status in DENIED_STATUSES:
        return "denied"
    return "refused" if status < 500 else "failed"


def _caller_fields(request: web.BaseRequest, caller: Caller, user: str | None) -> dict[str, Any]:
    """Return the caller's fields. `on_behalf_of` and `operator` are what the other head claims."""
    on_behalf_of = parse_operator(request.headers.get(OPERATOR_HEADER)) if caller.head_uid else None
    has_name = on_behalf_of and caller.authenticated_by == "certificate"
    operator = unquote(request.headers.get(OPERATOR_NAME_HEADER, ""))[:_MAX_USER_NAME] if has_name else ""
    fields = {
        "peer": caller.head_uid or caller.address,
        "address": caller.address if caller.head_uid else None,
        "known_by": caller.authenticated_by,
        "subject": caller.claims.subject if caller.claims else None,
        "token_id": caller.claims.token_id if caller.claims else None,
        "local_uid": caller.uid,
        "local_user": user,
        "on_behalf_of": on_behalf_of,
        "operator": operator or None,
    }
    return {name: value for name, value in fields.items() if value is not None}
