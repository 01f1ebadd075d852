"""Converts the exceptions of aiohttp to messages for operators."""

import errno
import os
import ssl
from collections.abc import Mapping
from enum import Enum, auto

import aiohttp

from agent.base.errors import CONNECT_TIMEOUT_GUESS
from agent.base.text.advice import Message, Text
from agent.tls.client_contexts import WrongCertificate

CLIENT_ERRORS = (aiohttp.ClientError, OSError, TimeoutError, ValueError)
"""The exceptions that aiohttp raises for errors of the server, the network or the URL."""


class Failure(Enum):
    """Why a request has no answer."""

    UNRESOLVED = auto()
    WRONG_CERTIFICATE = auto()
    UNTRUSTED = auto()
    HANDSHAKE = auto()
    REFUSED = auto()
    REJECTED = auto()
    """firewalld's answer. The kernel reports the same for a neighbour that is off."""
    UNREACHABLE = auto()
    TIMED_OUT = auto()
    INTERRUPTED = auto()
    SYSTEM = auto()
    """Another error of a system call."""
    OTHER = auto()
    """For example, the answer is not HTTP."""


_WORDING = {
    Failure.UNRESOLVED: "the name {} does not resolve",
    Failure.WRONG_CERTIFICATE: "its certificate is not the right one: {}",
    Failure.UNTRUSTED: "its certificate is not issued by the expected CA: {}",
    Failure.REFUSED: "the connection is refused: nothing listens there, or a firewall rejects it",
    Failure.REJECTED: "it is switched off, or a firewall rejects the connection ({})",
    Failure.UNREACHABLE: "no answer to the attempt to connect",
    Failure.TIMED_OUT: "it did not answer in time",
    Failure.INTERRUPTED: "the connection was interrupted",
}


def describe_error(err: BaseException, wording: Mapping[Failure, str] | None = None) -> str:
    """Return the reason for one of `CLIENT_ERRORS`. It completes "cannot be reached: ...".

    `wording` has other texts, for a server that is not an agent. `{}` in them is the detail of `classify_error`.
    """
    failure, detail = classify_error(err)
    return {**_WORDING, **(wording or {})}.get(failure, "{}").format(detail)


def explain_error(err: BaseException) -> Text:
    """Return what `describe_error` does, with the heads that a refused certificate concerns, or likely causes."""
    if isinstance(err, aiohttp.ClientConnectorCertificateError) and isinstance(err.certificate_error, WrongCertificate):
        return Message(t"its certificate is not the right one: {err.certificate_error.explanation}")
    if classify_error(err)[0] is Failure.UNREACHABLE:
        return Message.of(describe_error(err), CONNECT_TIMEOUT_GUESS)
    return describe_error(err)


def classify_error(err: BaseException) -> tuple[Failure, str]:
    """Return the kind of one of `CLIENT_ERRORS`, and a detail such as the host's name or the system's message."""
    alert = _tls_alert(err)
    match err:
        case aiohttp.ClientConnectorDNSError():
            return Failure.UNRESOLVED, err.host
        case aiohttp.ClientConnectorCertificateError(certificate_error=WrongCertificate() as wrong):
            return Failure.WRONG_CERTIFICATE, str(wrong.explanation)
        case aiohttp.ClientConnectorCertificateError(certificate_error=cause):
            return Failure.UNTRUSTED, getattr(cause, "verify_message", "") or str(cause)
        case _ if alert == "protocol version":
            return Failure.HANDSHAKE, "the server does not speak TLS 1.3"
        case _ if alert:
            return Failure.HANDSHAKE, f"it refuses this head's certificate ({alert})"
        case aiohttp.ClientConnectorSSLError() | ssl.SSLError():
            return Failure.HANDSHAKE, "the server does not speak TLS as a head agent does"
        case OSError(errno=errno.ECONNREFUSED):
            return Failure.REFUSED, os.strerror(errno.ECONNREFUSED)
        case aiohttp.ClientConnectorError(errno=errno.EHOSTUNREACH | errno.EACCES as number):  # IPv4, IPv6
            return Failure.REJECTED, os.strerror(number)
        case aiohttp.ClientConnectorError(errno=errno.ETIMEDOUT) | aiohttp.ConnectionTimeoutError():
            return Failure.UNREACHABLE, os.strerror(errno.ETIMEDOUT)
        case TimeoutError():
            return Failure.TIMED_OUT, ""
        case aiohttp.ServerDisconnectedError() | aiohttp.ClientPayloadError():
            return Failure.INTERRUPTED, ""
        case ConnectionError() | OSError(errno=errno.ECONNRESET):
            return Failure.INTERRUPTED, ""
        case OSError(errno=int(number)) if number > 0:
            return Failure.SYSTEM, os.strerror(number)  # asyncio's own text is only "Connect call failed".
        case OSError():
            return Failure.SYSTEM, err.strerror or str(err)[:200] or "the connection broke"
        case _:
            return Failure.OTHER, str(err)[:200] or "the connection broke"


def _tls_alert(err: BaseException) -> str | None:
    """Return the TLS alert of the other end, if an alert caused the error."""
    cause: BaseException | None = err
    while cause is not None:
        _, prefix, alert = str(getattr(cause, "reason", None)).partition("ALERT_")
        if prefix and isinstance(cause, ssl.SSLError):
            return alert.lower().replace("_", " ")
        cause = cause.__cause__ or cause.__context__
    return None
