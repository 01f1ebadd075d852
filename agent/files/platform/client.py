"""Reads the objects that can refer to files from the platform's REST API.

The platform documents a list as whole objects in one place, and as uids alone in another. The client accepts both, and
reads each object that has no file in the list. It refuses an answer that may not be complete, because the files of a
missing object would count as unused.
"""

import asyncio
import shlex
import ssl
from collections import deque
from collections.abc import Iterator
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp
import jwt
from yarl import URL

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import Unavailable
from agent.base.text.advice import Command, Message, Text, command
from agent.base.text.formatting import format_duration
from agent.base.text.forms import FormError
from agent.base.text.token_file import MAX_BYTES, find_token, format_extraction
from agent.config import LiveConfig
from agent.files.objects.links import has_file
from agent.files.platform.answers import AnswerBudget, check_complete, failure_reason, parse_object, parse_page
from agent.files.platform.objects import COLLECTION_NAMES, OPTIONAL_KINDS, Objects, ObjectsByKind
from agent.records.file_references import iter_texts
from agent.tls.client_errors import Failure, classify_error, describe_error
from agent.tls.site_trust import NO_CERTIFICATE, client_context

TIMEOUT = 30.0
"""Seconds for one list with all its pages, or for one object."""
TIMEOUTS_IN_ALL = 10
"""All answers together may take so many times as long."""
PARALLEL_REQUESTS = 4
_PERMISSIONS = {
    "image": "ImagesRead",
    "bootconfig": "BootConfigsRead",
    "repo": "ReposRead",
    "gitrepo": "GitReposRead",
    "distro": "DistrosRead",
}
_DETAIL_FIELDS = {"image": "content", "bootconfig": "kernel", "repo": "iso", "distro": "repos"}
"""If an entry has this field, and it is empty, the object has no file. A distribution lists repositories instead."""


class _Token(NamedTuple):
    """The platform's token. `extraction` is a shell pipeline that prints it."""

    value: str
    extraction: str


class _HttpStatusError(Exception):
    """The platform answered with an HTTP status other than 200. `reason` is that of its envelope, if it sent one."""

    def __init__(self, status: int, reason: str, location: str) -> None:
        super().__init__(f"HTTP status {status}{f' ({reason or location})' if reason or location else ''}")
        self.status = status
        self.reason = reason


_READ_ERRORS = (aiohttp.ClientError, OSError, ValueError, _HttpStatusError)
_WORDING = {
    Failure.UNTRUSTED: "its certificate is not trusted: {}",
    Failure.HANDSHAKE: "the server does not speak TLS",
    Failure.INTERRUPTED: "the connection broke before the answer was complete",
    **dict.fromkeys((Failure.REFUSED, Failure.REJECTED, Failure.UNREACHABLE, Failure.SYSTEM), "cannot connect: {}"),
}


class PlatformClient:
    """Reads all objects that can refer to files. `time_limit` is in seconds."""

    def __init__(self, disks: Disks, live: LiveConfig, clock: Clock, time_limit: float = TIMEOUT) -> None:
        self._disks = disks
        self._live = live
        self._clock = clock
        self._timeout = time_limit

    async def read_token_expiry(self) -> datetime | None:
        """Return when the token expires, or None if it has no such field. Raises Unavailable."""
        token = await self._disks.system.run(_read_token, self._live.config.files.platform_token)
        return _token_expiry(token.value)

    async def fetch_objects(self) -> ObjectsByKind:
        """Read the objects of all kinds. Raises Unavailable unless all answers are complete."""
        files = self._live.config.files
        token = await self._disks.system.run(_read_token, files.platform_token)
        async with aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(ssl=await self._disks.system.run(_tls_context, files.platform_ca)),
            headers={"Authorization": f"Bearer {token.value}", "Accept": "application/json"},
            timeout=aiohttp.ClientTimeout(total=None),
        ) as session:
            reader, objects = _Reader(session, files.platform_url.rstrip("/"), self._timeout), {}
            for kind, collection in (COLLECTION_NAMES | OPTIONAL_KINDS).items():
                try:
                    objects[kind] = await reader.read_kind(kind, collection)
                except _READ_ERRORS as err:
                    why, todo = self._explain_error(err, kind, reader.url, token)
                    reason = Message(t"cannot read the platform's {collection}: {reader.url}: {why}. {todo}")
                    raise Unavailable(reason) from err
            return objects

    def _explain_error(self, err: Exception, kind: str, url: str, token: _Token) -> tuple[str, Text]:
        """Return why a request failed, and what to do."""
        files = self._live.config.files
        new_token = Message(t"Run: {token_command(files.platform_token)}")
        ca = f" --cacert {shlex.quote(str(files.platform_ca))}" if files.platform_ca else ""
        # The words of a Command cannot have a substitution.
        retry = Message(t'Run: curl{ca} --oauth2-bearer "$({token.extraction})" {shlex.quote(url)}')
        match err:
            case _HttpStatusError(status=401):
                expires = _token_expiry(token.value)
                now = self._clock.now()
                if expires is not None and expires <= now:
                    return f"the token expired {format_duration((now - expires).total_seconds())} ago", new_token
                return f"the platform does not accept the token: {err}", new_token
            case _HttpStatusError(status=403):
                return f"{err}: the token's user needs the permission {_PERMISSIONS[kind]}", retry
            case TimeoutError():
                return f"the answer was not complete within {self._timeout:g} s", retry
            case aiohttp.ClientError():
                is_untrusted = classify_error(err)[0] is Failure.UNTRUSTED
                todo = "Set [files] platform_ca to the CA that issued it" if is_untrusted else retry
                return describe_error(err, _WORDING), todo
            case _:
                return str(err), retry


def token_command(path: Path | str) -> Command:
    """Return the command that writes a new token of the platform to its file."""
    return command("cw-adminctl", "token", "--lifespan", "365d", root=True).then(command(path), ">")


class _Reader:
    """One reading of all objects. Its methods raise `_READ_ERRORS`; `url` is then what could not be read."""

    def __init__(self, session: aiohttp.ClientSession, base_url: str, time_limit: float) -> None:
        self._session = session
        self._base_url = base_url
        self._timeout = time_limit
        self._deadline = asyncio.get_running_loop().time() + TIMEOUTS_IN_ALL * time_limit
        self._budget = AnswerBudget()
        self.url = base_url

    async def read_kind(self, kind: str, collection: str) -> Objects:
        """Read the list of a kind, and then each object that has no file in it."""
        objects = await self._read_list(collection, may_be_absent=kind in OPTIONAL_KINDS)
        pending = iter(await asyncio.to_thread(lambda: [uid for uid, body in objects.items() if not has_file(body)]))
        failures: dict[str, Exception] = {}
        async with asyncio.TaskGroup() as group:
            for _ in range(PARALLEL_REQUESTS):
                group.create_task(self._read_objects(kind, pending, objects, failures))
        if failures and all(map(_is_not_found, failures.values())):
            # An object that was deleted after the list was read is no failure.
            for uid in failures.keys() - await self._read_list(collection, may_be_absent=False):
                del failures[uid], objects[uid]
        for uid, failure in failures.items():
            self.url = f"{self._base_url}/{kind}/{uid}"
            raise failure
        return objects

    async def _read_objects(
        self, kind: str, pending: Iterator[str], objects: Objects, failures: dict[str, Exception]
    ) -> None:
        """Complete the pending objects. After a failure other than 404, none is pending any more."""
        for uid in pending:
            try:
                if asyncio.get_running_loop().time() > self._deadline:
                    raise ValueError(f"reading all objects takes more than {TIMEOUTS_IN_ALL * self._timeout:g} s")
                async with asyncio.timeout(self._timeout):
                    text, _ = await self._get(URL(f"{self._base_url}/{kind}/{uid}"))
                objects[uid] |= await asyncio.to_thread(parse_object, text, uid)
            except _READ_ERRORS as err:
                if not _is_whole_entry(kind, objects[uid], err):
                    failures[uid] = err.with_traceback(None)
                if not _is_not_found(err):
                    deque(pending, maxlen=0)

    async def _read_list(self, collection: str, *, may_be_absent: bool) -> Objects:
        """Read all pages of a list. Raises ValueError if an object may be missing."""
        self.url = f"{self._base_url}/{collection}"
        url, objects, pages = URL(self.url), Objects(), 0
        async with asyncio.timeout(self._timeout):
            while True:
                try:
                    text, response = await self._get(url)
                except _HttpStatusError as err:
                    if may_be_absent and not pages and _is_not_found(err):
                        return objects
                    raise
                page, fields = await asyncio.to_thread(parse_page, text)
                self._budget.add_page(len(page))
                if page.keys() & objects.keys():
                    raise ValueError("two pages have the same object")
                objects |= page
                pages += 1
                if header := response.links.get("next"):
                    fields.append(("next", str(header["url"])))
                link = next((to for name, to in fields if name == "next" and to and isinstance(to, str)), None)
                if link is None:
                    fields.append(("X-Total-Count", response.headers.get("X-Total-Count")))
                    check_complete(fields, len(objects), pages)
                    return objects
                url = url.join(URL(link))
                if url.origin() != URL(self.url).origin():
                    raise ValueError(f"the next page is on another server: {url}")

    async def _get(self, url: URL) -> tuple[bytearray, aiohttp.ClientResponse]:
        text = bytearray()
        async with self._session.get(url, allow_redirects=False) as response:
            async for part in response.content.iter_any():
                self._budget.add_text(part)
                text += part
        if response.status != 200:
            raise _HttpStatusError(response.status, failure_reason(text), response.headers.get("Location", ""))
        return text, response


def _is_not_found(err: Exception) -> bool:
    return isinstance(err, _HttpStatusError) and err.status == 404


def _is_whole_entry(kind: str, entry: dict[str, Any], err: Exception) -> bool:
    """Return whether the list has all there is: the entry has details, and the server has no route for one object."""
    has_no_route = isinstance(err, _HttpStatusError) and err.status == 404 and not err.reason
    field = _DETAIL_FIELDS.get(kind)
    lacks_file = field in entry and (kind == "distro" or not entry[field])
    return has_no_route and (lacks_file or any("://" in text for _, text, _ in iter_texts(entry)))


def _tls_context(ca: Path | None) -> ssl.SSLContext:
    """Return a TLS context that trusts `ca`, or the system's CAs. Raises Unavailable."""
    try:
        return client_context(ca)
    except OSError as err:
        why = NO_CERTIFICATE if isinstance(err, ssl.SSLError) else err.strerror
        if ca is None:
            raise Unavailable(f"cannot read the system's CAs: {why}. Set [files] platform_ca") from err
        raise Unavailable(
            Message(t"cannot read the platform's CA: {ca}: {why}. Run: {command('openssl', 'x509', '-in', ca)}")
        ) from err


def _read_token(path: Path) -> _Token:
    """Read the token from its file. Raises Unavailable."""
    try:
        with path.open("rb") as file:
            content = file.read(MAX_BYTES + 1)
        token = find_token(content)
        return _Token(token, format_extraction(str(path), content, token))
    except (OSError, FormError) as err:
        why = getattr(err, "strerror", None) or err
        share_token = command("chgrp", "clusterware-agent", path, root=True).then(command("chmod", "0640", path))
        raise Unavailable(
            Message(
                t"cannot read the platform's token: {path}: {why}. Write the token to this file, then run: "
                t"{share_token}"
            )
        ) from None


def _token_expiry(token: str) -> datetime | None:
    """Return when a JWT expires, without a check of its signature. None if that is not readable."""
    try:
        return datetime.fromtimestamp(jwt.decode(token, options={"verify_signature": False})["exp"], UTC)
    except jwt.InvalidTokenError, LookupError, TypeError, ValueError, OverflowError, RecursionError, OSError:
        return None
