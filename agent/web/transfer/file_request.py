"""Receives a file as the whole body of a request, or several as its parts."""

import asyncio
import json
import re
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

from aiohttp import BodyPartReader, MultipartReader
from aiohttp.http import HttpProcessingError

from agent.base.api.wire import PRIVATE_HEADER
from agent.base.checksums import DEFAULT_ALGORITHM, Checksum, Hasher
from agent.base.errors import BadRequest, ContentTooLarge, InvalidValue
from agent.web.request.context import RequestContext, explain_body_errors, invite_body
from agent.web.request.json_bodies import parse_object
from agent.web.transfer.digests import check_digests, parse_digests

IDLE_TIMEOUT = 60.0
"""Seconds without a byte after which an upload has failed."""
FIELDS_PART = "fields"

_SEND_THE_FILE = "Send only the file, as `curl -T FILE` does"
_SEND_PARTS = "Send the fields and then the files, as `curl -F 'fields={}' -F kernel=@FILE` does"
_PLAIN_ENCODINGS = {"Content-Encoding": "identity", "Transfer-Encoding": "chunked"}
_PIECE_BYTES = 2**18
_SNIFFED_BYTES = 64 * 1024
_MULTIPART = re.compile(rb"\s*--[ -~]{1,200}\r?\n(?:[\w-]+:.*\n){0,9}?content-(?:disposition|type):", re.IGNORECASE)
_URL_ENCODED = re.compile(r"[\w.%\[\]-]{1,200}=(?!=*\Z)[^\r\n]*\Z")
"""One line. Equals signs at the end alone are the padding of Base64."""
_JSON = re.compile(r"""\s*(?:'?\{\s*(?:\}|["']?[\w$@. -]{1,200}["']?\s*:)|\[\s*[]"{])""")
"""The beginning of an object, also one whose quotes a shell has removed, or of a list of names or objects."""
_CONFIGURATION = re.compile(r"""\A\s*\[.*\]\r?\n\s*[\w#;]|"ignition"\s*:\s*\{""")
"""Files that begin like JSON, and are no request: INI with lines below its first section, and Ignition's."""
_BINARY = re.compile(r"[\x00-\x08\x0e-\x1f]")


class FileBody:
    """A file that a client sends. `size` is None if it is not announced. `read` returns nothing at the end.

    Raises BadRequest if the headers do not announce just a whole file, and InvalidValue for a wrong digest.
    """

    def __init__(
        self,
        request: RequestContext,
        headers: Mapping[str, str],
        size: int | None,
        read: Callable[[], Awaitable[bytes]],
    ) -> None:
        _check_is_plain(headers)
        self.size = size
        self.is_private = headers.get(PRIVATE_HEADER) == "1"
        self._request = request
        self._read = read
        self._expected = parse_digests(headers.items())
        self._hashers = [Hasher(name) for name in {one.algorithm for one in self._expected} - {DEFAULT_ALGORITHM}]

    async def receive(self, write: Callable[[bytes], Awaitable[None]]) -> None:
        """Pass the file to `write`, piece by piece.

        Raises BadRequest if it does not arrive or is not a file, and the errors of `Transfers.supervise`.
        """
        start = bytearray()
        async with _receiving(self._request):
            while True:
                async with asyncio.timeout(IDLE_TIMEOUT):
                    piece = await self._read()
                if len(start) < _SNIFFED_BYTES:
                    start += piece[: _SNIFFED_BYTES - len(start)]
                    if not piece or len(start) == _SNIFFED_BYTES:
                        _check_is_file(bytes(start))
                if not piece:
                    break
                for hasher in self._hashers:
                    await asyncio.to_thread(hasher.update, piece)
                await write(piece)

    def check(self, checksum: Checksum) -> None:
        """Compare the received file, which has this SHA-256, with the client's digests. Raises InvalidValue."""
        found = (checksum, *(hasher.checksum for hasher in self._hashers))
        check_digests(self._expected, {one.algorithm: one for one in found})


def read_file_body(request: RequestContext) -> FileBody:
    """Return the whole body as a file. A client that has sent Expect begins to send only when it is received."""
    http, is_invited = request.http, False
    if http.content_type.startswith("multipart/"):
        raise BadRequest(f"the body is a form. {_SEND_THE_FILE}")

    async def read() -> bytes:
        nonlocal is_invited
        if not is_invited:
            is_invited = True
            await invite_body(http)
        return await http.content.readany()

    return FileBody(request, http.headers, http.content_length if http.body_exists else 0, read)


class MultipartBody:
    """A body with a JSON object in the part `fields`, and then a part for each file.

    Methods raise BadRequest, and InvalidValue for other parts or another order.
    """

    def __init__(self, request: RequestContext, plain_upload: str) -> None:
        """`plain_upload` advises how to send the files without a form. It continues a sentence."""
        self._plain_upload = plain_upload
        http = request.http
        _check_is_plain(http.headers)
        if parse_digests(http.headers.items()):
            raise BadRequest("the digest of a file belongs into the headers of its part")
        if not http.content_type.startswith("multipart/"):
            raise BadRequest(f"the body is not multipart. {_SEND_PARTS}")
        try:
            self._reader = MultipartReader(http.headers, http.content)
        except ValueError as err:
            raise BadRequest(f"the Content-Type has no valid boundary. {_SEND_PARTS}") from err
        self._request = request

    async def read_fields(self) -> dict[str, Any]:
        """Return the first part. Also raises ContentTooLarge."""
        await invite_body(self._request.http)
        if (part := await self._next_part()) is None or part.name != FIELDS_PART:
            # Ansible sorts the parts by name, so `content` comes first.
            raise InvalidValue(f"the first part is not {FIELDS_PART}. {_SEND_PARTS}. Or {self._plain_upload}")
        raw, limit = bytearray(), self._request.max_body
        async with _receiving(self._request), asyncio.timeout(IDLE_TIMEOUT):
            while piece := await _read_piece(part):
                if len(raw := raw + piece) > limit:
                    raise ContentTooLarge(f"the part {FIELDS_PART} is larger than {limit} bytes (api.max_body)")
        return parse_object(bytes(raw))

    async def iter_files(self, names: Collection[str]) -> AsyncIterator[tuple[str, FileBody]]:
        """Yield the other parts with their names. Each of `names` may come once, and one must."""
        left = list(names)
        while part := await self._next_part():
            if part.name not in left:
                raise InvalidValue(f"each further part must be another of these files: {', '.join(names)}")
            if part.headers.get("Content-Transfer-Encoding", "binary").lower() not in ("binary", "8bit"):
                # Do not advise another encoding: in Ansible's only other one, the line ends of the file change.
                raise BadRequest(
                    f"the part {part.name} has a Content-Transfer-Encoding, which the agent does not decode. "
                    f"Instead of a form, {self._plain_upload}"
                )
            left.remove(part.name)
            length = part.headers.get("Content-Length", "")
            size = int(length) if re.fullmatch("[0-9]{1,18}", length) else None
            yield part.name, FileBody(self._request, part.headers, size, partial(_read_piece, part))
        if len(left) == len(names):
            raise InvalidValue(f"the body has no file. {_SEND_PARTS}")

    async def _next_part(self) -> BodyPartReader | None:
        async with _receiving(self._request), asyncio.timeout(IDLE_TIMEOUT):
            try:
                part = await self._reader.next()
            except (RuntimeError, AssertionError) as err:  # aiohttp raises them for a part with the name _charset_.
                raise BadRequest(f"a part is not valid. {_SEND_PARTS}") from err
        if isinstance(part, MultipartReader):
            raise BadRequest(f"a part has parts itself. {_SEND_PARTS}")
        return part


async def _read_piece(part: BodyPartReader) -> bytes:
    while not part.at_eof():
        if piece := await part.read_chunk(_PIECE_BYTES):
            return piece
    return b""


@asynccontextmanager
async def _receiving(request: RequestContext) -> AsyncIterator[None]:
    async with request.transfers.supervise(request.reauthorize):
        with explain_body_errors(f"timeout: the upload stalled for {IDLE_TIMEOUT:g} s"):
            try:
                yield
            except HttpProcessingError as err:
                raise BadRequest("the body's transfer encoding is broken") from err
    request.reauthorize()


def _check_is_plain(headers: Mapping[str, str]) -> None:
    if "Content-Range" in headers:  # RFC 9110, 14.5
        raise BadRequest("an upload cannot be continued. Send the whole file, without Content-Range")
    for header, plain in _PLAIN_ENCODINGS.items():
        if headers.get(header, plain).lower() != plain:
            raise BadRequest(f"the agent stores the body as it is. Send the file without this {header}")


def _check_is_file(start: bytes) -> None:
    """Raise BadRequest if a body begins as a form or a JSON request does. Clients send any Content-Type with a file."""
    text = start.decode(json.detect_encoding(start), "replace")
    is_text = not _BINARY.search(text)
    if _MULTIPART.match(start) or (is_text and _URL_ENCODED.match(text)):
        raise BadRequest(f"the body is a form. {_SEND_THE_FILE}")
    if is_text and _JSON.match(text) and not _CONFIGURATION.search(text):
        raise BadRequest(f"the body is a JSON request. {_SEND_THE_FILE}. To change fields, send PATCH to the object")
