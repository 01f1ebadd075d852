"""Expected errors. `agent.web.response.envelope` maps them to HTTP statuses."""

from collections.abc import Sequence
from typing import Any, ClassVar, Self

from agent.base.text.advice import Message, Part, Text

CONNECT_TIMEOUT_GUESS = Part("words", ": it is switched off, a firewall is in between, or the MTU is wrong")
"""The usual causes of a timeout while connecting. A starved agent omits this part, and the advice after it."""


class AgentError(Exception):
    """An expected error. `message` is for people, `reason` its plain text, `code` a stable word for programs."""

    default_code: ClassVar[str] = "error"

    def __init__(
        self,
        reason: Text,
        *,
        code: str | None = None,
        data: Any = None,
        fields: Sequence[FieldError] = (),
    ) -> None:
        self.message = Message.of(reason)
        self.reason = str(reason)
        super().__init__(self.reason)
        self.code = code or self.default_code
        self.data = data
        """Partial results, if there are any."""
        self.field_errors = tuple(fields)

    def copy(self) -> Self:
        """Return the same error without a traceback.

        Raise a stored error only as a copy: each `raise` adds frames to the traceback, which keeps their variables.
        """
        error = type(self).__new__(type(self), *self.args)  # The constructors of the subclasses differ.
        vars(error).update(vars(self))
        return error

    def with_message(self, message: Message) -> Self:
        """Return the same error with another text."""
        error = self.copy()
        error.message = message
        error.reason = str(message)
        error.args = (error.reason,)
        return error


class FieldError(Exception):
    """One field of a request body, or one key of a file, is not valid."""

    def __init__(self, field: str, reason: str) -> None:
        super().__init__(f"{field}: {reason}")
        self.field = field
        self.reason = reason


class BadRequest(AgentError):
    """The request cannot be parsed, for example because it is not JSON."""

    default_code = "malformed"


class InvalidValue(AgentError):
    """The request has values that are not allowed."""

    default_code = "invalid"


class Unauthorized(AgentError):
    """The token is missing or not valid."""

    default_code = "unauthenticated"


class Forbidden(AgentError):
    """The caller may not do this."""

    default_code = "denied"


class NotFound(AgentError):
    """The object does not exist."""

    default_code = "not-found"


class MethodNotAllowed(AgentError):
    """The path exists, but not with this method. `allowed` lists its methods."""

    default_code = "method-not-allowed"

    def __init__(self, reason: Text, allowed: Sequence[str]) -> None:
        super().__init__(reason)
        self.allowed = tuple(allowed)


class Conflict(AgentError):
    """The present state does not allow this."""

    default_code = "conflict"


class PreconditionFailed(AgentError):
    """The precondition of the caller (If-Match) is false."""

    default_code = "stale"


class ContentTooLarge(AgentError):
    """The request body is too large."""

    default_code = "too-large"


class NoSpace(ContentTooLarge):
    """A file does not fit on the disk of the store."""

    default_code = "no-space"


class RangeNotSatisfiable(AgentError):
    """The range of a request is outside the file, which has `size` bytes."""

    default_code = "range"

    def __init__(self, size: int) -> None:
        super().__init__(f"the range is outside the file, which has {size} bytes")
        self.size = size


class DependencyFailed(AgentError):
    """An operation outside the agent failed, for example a job of systemd."""

    default_code = "failed"


class Unavailable(AgentError):
    """A dependency is not available: D-Bus, database, quorum, or file store. A later attempt may succeed."""

    default_code = "unavailable"


class WritesPaused(Unavailable):
    """The records accept no writes while this head changes its membership."""

    default_code = "changing"


class TimedOut(AgentError):
    """An operation outside the agent took too long."""

    default_code = "timeout"
