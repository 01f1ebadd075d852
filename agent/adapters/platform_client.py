"""Reads images, boot configurations and repositories from the platform's REST API.

The platform documents the answer `{"success": true, "data": {"<uid>": {...}}}`, without pages. If an answer links to
another page, the client reads that page too. It refuses an answer that may not be complete, because the files of a
missing object would count as unused.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import ssl
from collections.abc import Iterable
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import aiohttp
import jwt
import msgspec
from yarl import URL

from agent.adapters.tls.site_trust import client_context
from agent.config import LiveConfig
from agent.database.record_schema import is_uid
from agent.diagnosis.finding import format_duration
from agent.errors import Unavailable
from agent.files.platform_objects import COLLECTION_NAMES, Objects, ObjectsByKind
from agent.ports import Clock

TIMEOUT = 30.0
"""Seconds for all answers together."""
MAX_PAGE_SIZE = 32 * 2**20
"""Bytes. 10,000 images take about 7 MiB."""
_MORE_PAGES_FIELD = re.compile("next|more|cursor|truncated|partial|incomplete|^errors?$", re.IGNORECASE)
_PAGE_COUNT_FIELD = re.compile("pages|page_?count|last_?page", re.IGNORECASE)
_TOTAL_FIELD = re.compile("(?:[Tt]otal|Count|(?<![a-z])count)(?!_?(?i:ms|time|seconds|bytes))")

_Fields = list[tuple[str, Any]]
"""The names and values of the fields beside `data`. Several parts of an answer can have a field of the same name."""


class _HttpStatusError(Exception):
    """The platform answered with an HTTP status other than 200."""

    def __init__(self, status: int, reason: str) -> None:
        super().__init__(f"HTTP status {status}{f' ({reason})' if reason else ''}")
        self.status = status


class PlatformClient:
    """Reads all objects that can refer to files. `time_limit` is in seconds."""

    def __init__(self, live: LiveConfig, clock: Clock, time_limit: float = TIMEOUT) -> None:
        self._live = live
        self._clock = clock
        self._timeout = time_limit

    async def read_token_expiry(self) -> datetime | None:
        """Return when the token expires, or None if it has no such field. Raises Unavailable."""
        return _token_expiry(await asyncio.to_thread(_read_token, self._live.config.files.platform_token))

    async def fetch_objects(self) -> ObjectsByKind:
        """Read the objects of all kinds. Raises Unavailable unless all answers are complete."""
        files = self._live.config.files
        deadline = asyncio.get_running_loop().time() + self._timeout
        token = await asyncio.to_thread(_read_token, files.platform_token)
        async with aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(ssl=await asyncio.to_thread(_tls_context, files.platform_ca)),
            headers={"Authorization": f"Bearer {token}", "Accept": "application/json"},
            timeout=aiohttp.ClientTimeout(total=None),
        ) as session:
            objects = {}
            for kind, collection in COLLECTION_NAMES.items():
                url = f"{files.platform_url.rstrip('/')}/{collection}"
                try:
                    async with asyncio.timeout_at(deadline):
                        objects[kind] = await _read_collection(session, URL(url))
                except (aiohttp.ClientError, OSError, ValueError, _HttpStatusError) as err:
                    why, todo = self._explain_error(err, url, token)
                    raise Unavailable(f"cannot read the platform's {collection}: {url}: {why}. {todo}") from err
            return objects

    def _explain_error(self, err: Exception, url: str, token: str) -> tuple[str, str]:
        """Return why a request failed, and what to do."""
        files = self._live.config.files
        new_token = f"Run: cw-adminctl token --lifespan 365d > {files.platform_token}"
        ca = f" --cacert {files.platform_ca}" if files.platform_ca else ""
        retry = f'Run: curl{ca} --oauth2-bearer "$(cat {files.platform_token})" {url}'
        match err:
            case _HttpStatusError(status=401):
                expires, now = _token_expiry(token), self._clock.now()
                if expires is not None and expires <= now:
                    return f"the token expired {format_duration((now - expires).total_seconds())} ago", new_token
                return f"the platform does not accept the token: {err}", new_token
            case aiohttp.ClientConnectorCertificateError():
                why = getattr(err.certificate_error, "verify_message", "") or err.certificate_error
                return f"its certificate is not trusted: {why}", "Set [files] platform_ca to the CA that issued it"
            case TimeoutError():
                return f"the answer was not complete within {self._timeout:g} s", retry
            case aiohttp.ClientConnectorDNSError():
                return f"the name {err.host} does not resolve", retry
            case aiohttp.ClientConnectorSSLError():
                return "the server does not speak TLS", retry
            case aiohttp.ClientConnectorError():
                return f"cannot connect: {os.strerror(err.errno) if err.errno else err}", retry
            case aiohttp.ClientPayloadError() | aiohttp.ServerDisconnectedError():
                return "the connection broke before the answer was complete", retry
            case _:
                return str(err), retry


async def _read_collection(session: aiohttp.ClientSession, url: URL) -> Objects:
    """Read all pages of a collection. Raises ValueError if an object may be missing."""
    server, objects, pages = url.origin(), Objects(), 0
    while True:
        async with session.get(url, allow_redirects=False) as response:
            text = await _read_body(response)
        if response.status != 200:
            raise _HttpStatusError(response.status, _failure_reason(text) or response.headers.get("Location", ""))
        page, fields = await asyncio.to_thread(_parse_page, text)
        if page.keys() & objects.keys():
            raise ValueError("two pages have the same object")
        objects |= page
        pages += 1
        if header := response.links.get("next"):
            fields.append(("next", str(header["url"])))
        link = next((value for name, value in fields if name == "next" and value and isinstance(value, str)), None)
        if link is None:
            fields.append(("X-Total-Count", response.headers.get("X-Total-Count")))
            _check_complete(fields, len(objects), pages)
            return objects
        url = url.join(URL(link))
        if url.origin() != server:
            raise ValueError(f"the next page is on another server: {url}")


async def _read_body(response: aiohttp.ClientResponse) -> bytes:
    text = bytearray()
    async for part in response.content.iter_any():
        text += part
        if len(text) > MAX_PAGE_SIZE:
            raise ValueError(f"the answer is larger than {MAX_PAGE_SIZE // 2**20} MiB")
    return bytes(text)


def _parse_page(text: bytes) -> tuple[Objects, _Fields]:
    """Return the objects of a page, and the other fields. Raises ValueError if the answer is not as documented."""
    try:
        envelope = msgspec.json.decode(text, type=dict[str, Any])
        if envelope.get("success") is not True:
            raise ValueError(f"it reports a failure: {envelope.get('reason', '`success` is not true')}")
        objects = msgspec.convert(envelope.pop("data", None), Objects)
        json.loads(text, object_pairs_hook=_refuse_repeated_names)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as err:
        raise ValueError(f'the answer is not {{"success": true, "data": {{"<uid>": {{...}}}}}}: {err}') from err
    for uid in objects:
        if not is_uid(uid):
            raise ValueError(f"{uid[:40]!r} is not a UID")
    fields = list(envelope.items())
    for _, value in fields:  # The list grows by the fields of nested objects.
        fields += value.items() if isinstance(value, dict) else ()
    return objects, fields


def _refuse_repeated_names(fields: _Fields) -> None:
    """Raise ValueError if a JSON object has a name twice. Decoders keep only the last value."""
    if len(dict(fields)) < len(fields):
        raise ValueError("a JSON object has the same name twice")


def _check_complete(fields: Iterable[tuple[str, Any]], objects: int, pages: int) -> None:
    """Raise ValueError if a field says that there are more than these numbers of objects and pages."""
    for name, value in fields:
        arrived = pages if _PAGE_COUNT_FIELD.search(name) else objects if _TOTAL_FIELD.search(name) else None
        if arrived is not None and str(value).isdecimal() and int(value) > arrived:
            raise ValueError(f"the answer is not complete: `{name}` is {value}, but {arrived} arrived")
        if _MORE_PAGES_FIELD.search(name) and value:
            raise ValueError(f"the answer is not complete: `{name}` is set, but there is no link to another page")


def _failure_reason(text: bytes) -> str:
    """Return the `reason` of a failure as one short line, or an empty text."""
    try:
        reason = msgspec.json.decode(text, type=dict[str, Any]).get("reason")
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
        return ""
    return " ".join(reason.split())[:200] if isinstance(reason, str) else ""


def _tls_context(ca: Path | None) -> ssl.SSLContext:
    """Return a TLS context that trusts `ca`, or the system's CAs. Raises Unavailable."""
    try:
        return client_context(ca)
    except OSError as err:
        why = "it has no certificate in PEM format" if isinstance(err, ssl.SSLError) else err.strerror
        if ca is None:
            raise Unavailable(f"cannot read the system's CAs: {why}. Set [files] platform_ca") from err
        raise Unavailable(f"cannot read the platform's CA: {ca}: {why}. Run: openssl x509 -in {ca}") from err


def _read_token(path: Path) -> str:
    """Read the token from its file. Raises Unavailable."""
    try:
        token = path.read_text("ascii").strip()
        why = "" if len(token.split()) == 1 and token.isprintable() else "it does not have one token in one line"
    except (OSError, UnicodeDecodeError) as err:
        token, why = "", getattr(err, "strerror", None) or "it is not a text file"
    if why:
        raise Unavailable(
            f"cannot read the platform's token: {path}: {why}. Write the token to this file, then run: "
            f"chgrp clusterware-agent {path} && chmod 0640 {path}"
        )
    return token


def _token_expiry(token: str) -> datetime | None:
    """Return when a JWT expires, without a check of its signature. None if that is not readable."""
    try:
        return datetime.fromtimestamp(jwt.decode(token, options={"verify_signature": False})["exp"], UTC)
    except (jwt.InvalidTokenError, LookupError, TypeError, ValueError, OverflowError, RecursionError, OSError):
        return None
