"""Requests to the agents of other heads."""

from collections.abc import AsyncIterator, Mapping
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass, field
from datetime import datetime
from email.utils import parsedate_to_datetime
from typing import Any, Protocol

from agent.base.text.advice import Message, read_steps
from agent.base.text.remote_advice import direct_fields

MAX_RESPONSE_BYTES, MAX_LIST_RESPONSE_BYTES = 4 * 2**20, 64 * 2**20
"""The most bytes that are read of a response: the default, and the value for lists of files."""
MAX_RELAYED_BYTES = 256 * 2**20
"""The most bytes of a response that is only passed on to a client."""
CREDENTIALS_CHANGED = "changed"
"""The code of the error if a connection ends because a record or a certificate has changed. Connect again."""
_MAX_REASON_LENGTH, _MAX_CODE_LENGTH = 500, 40
"""The most characters that are used of another head's error."""


@dataclass(frozen=True, slots=True)
class PeerResponse:
    """A response of another head's agent: the HTTP status, the JSON envelope, and some headers, such as `Date`."""

    status: int
    envelope: Mapping[str, Any]
    headers: Mapping[str, str] = field(default_factory=dict)
    uid: str | None = None
    """The head that has answered, if it is a member of this cluster."""

    @property
    def data(self) -> Any:
        """The envelope's data."""
        return self.envelope.get("data")

    @property
    def date(self) -> datetime | None:
        """The other head's time. None if the header Date is missing or not valid."""
        try:
            date = parsedate_to_datetime(self.headers.get("Date", ""))
        except ValueError, OverflowError:
            return None
        return date if date.tzinfo is not None else None

    @property
    def reason(self) -> str:
        """The plain text of `message`."""
        return str(self.message)

    @property
    def message(self) -> Message:
        """The reason of the error, shortened and without control characters. Its commands act on the other head."""
        error = direct_fields(dict(self.envelope), self.uid) if self.uid else self.envelope
        reason = _printable(error.get("reason"), _MAX_REASON_LENGTH) or f"it answered {self.status}"
        return Message.from_steps(read_steps(error.get("steps")), reason)

    @property
    def code(self) -> str:
        """The code of the error, shortened and without control characters. Empty without a code."""
        return _printable(self.envelope.get("code"), _MAX_CODE_LENGTH)


def _printable(value: object, length: int) -> str:
    text = value[:length] if isinstance(value, str) else ""
    return "".join(letter if letter.isprintable() else "?" for letter in text)


class PeerClient(Protocol):
    """Connects to the other heads of the cluster. Each must prove with its certificate that it is the head.

    Methods raise NotFound if no head has the uid, and Unavailable (`unreachable`) if the head has no URL, does not
    answer in time, or cannot prove its identity.
    """

    async def request(
        self,
        uid: str,
        method: str,
        path: str,
        body: Any = None,
        *,
        timeout: float = 10.0,
        headers: Mapping[str, str] | None = None,
        largest: int = MAX_RESPONSE_BYTES,
        is_relayed: bool = False,
    ) -> PeerResponse:
        """Send a request. Returns the response of any status.

        `path` has no prefix, and may have a query. A response of more than `largest` bytes raises Unavailable.
        With `is_relayed`, the large fields of the envelope are not decoded, and stay `msgspec.Raw`.
        """
        ...

    def stream(
        self, uid: str, path: str, headers: Mapping[str, str]
    ) -> AbstractAsyncContextManager[PeerResponse | AsyncIterator[bytes]]:
        """GET a stream. The context is the iterator of its parts, or a response if the head answers without a stream.

        The iterator raises Unavailable if the connection breaks or is silent for too long, with the code
        `CREDENTIALS_CHANGED` if the caller should connect again.
        """
        ...
