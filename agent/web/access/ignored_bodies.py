"""Bodies sent to routes that remove many things. These routes read none, so a body must not ask for less than all."""

import re
from collections.abc import Mapping
from contextlib import suppress
from urllib.parse import parse_qsl

from agent.base.errors import BadRequest, InvalidValue
from agent.base.text.forms import FormError, decode_text, parse_boolean
from agent.web.request.json_bodies import is_absent_body, parse_object
from agent.web.router import SCOPE, Route

_REMARKS = (
    *("why", "reason", "justification", "purpose", "description", "message", "msg", "memo"),
    *("comment", "comments", "note", "notes", "remark", "remarks", "annotation"),
    *("user", "username", "userid", "who", "by", "actor", "author", "operator", "caller", "client", "useragent"),
    *("requester", "requestor", "requestedby", "initiator", "initiatedby", "triggeredby", "approvedby"),
    *("admin", "email", "contact", "performedby", "executedby", "deletedby"),
    *("ticket", "ticketid", "issue", "incident", "changeid", "changerequest"),
    *("requestid", "correlationid", "traceid", "jobid"),
)
"""Keys that say why, who asks, or under which number. Keys such as `owner`, `tag` or `timestamp` may be filters."""
_CONFIRMATIONS = ("all", "yes", "confirm")
_FORM = re.compile(r"[\w-]+=[^&=\r\n]*(?:&[\w-]+=[^&=\r\n]*)*")


def check_means_all(route: Route, query: Mapping[str, str], body: bytes) -> None:
    """Raise InvalidValue unless the body is known to ask for no less than the request does without it."""
    fields = _parse_fields(body)
    if fields is None or not all(_means_all(name, value, query) for name, value in fields):
        flags = ", ".join(f"?{flag}=1" for flag in route.flags)
        raise InvalidValue(
            f"this path reads no body, so nothing was removed. To remove all, send none. Its options are {flags}"
        )


def _parse_fields(body: bytes) -> list[tuple[str, object]] | None:
    """Return the fields of a JSON object or of a form. None for any other body."""
    if is_absent_body(body):
        return []
    with suppress(BadRequest, FormError):
        text = decode_text(body).strip()
        return list(parse_qsl(text, keep_blank_values=True) if _FORM.fullmatch(text) else parse_object(body).items())
    return None


def _means_all(name: str, value: object, query: Mapping[str, str]) -> bool:
    name = re.sub("[-_]", "", name.lower())
    if name in _REMARKS:
        return not isinstance(value, dict | list)
    if name in _CONFIRMATIONS:
        return _to_boolean(value) is True
    if name == "dryrun":
        return value is None or _to_boolean(value) is False
    if name == "force":
        return value is None or _to_boolean(value) in (True, _to_boolean(query.get("force", "0")))
    return name == SCOPE and value in ("cluster", query.get(SCOPE, "head"))


def _to_boolean(value: object) -> bool | None:
    try:
        return parse_boolean(str(value))
    except ValueError:
        return None
