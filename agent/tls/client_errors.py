"""Converts the exceptions of aiohttp to messages for operators."""

from __future__ import annotations

import errno
import ssl

import aiohttp

from agent.tls.client_contexts import WrongCertificate

CLIENT_ERRORS = (aiohttp.ClientError, OSError, TimeoutError, ValueError)
"""The exceptions that aiohttp raises for errors of the server, the network or the URL."""
_NO_ANSWER = "no answer to the attempt to connect: it is switched off, a firewall is in between, or the MTU is wrong"


def describe_error(err: BaseException) -> str:
    """Return the reason for one of `CLIENT_ERRORS`. It completes "cannot be reached: ..."."""
    alert = _tls_alert(err)
    match err:
        case aiohttp.ClientConnectorDNSError():
            return f"the name {err.host} does not resolve"
        case aiohttp.ClientConnectorCertificateError() if isinstance(err.certificate_error, WrongCertificate):
            return f"its certificate is not the right one: {err.certificate_error.explanation}"
        case aiohttp.ClientConnectorCertificateError():
            reason = getattr(err.certificate_error, "verify_message", "") or str(err.certificate_error)
            return f"its certificate is not issued by the expected CA: {reason}"
        case _ if alert == "protocol version":
            return "the server does not speak TLS 1.3"
        case _ if alert:
            return f"it refuses this head's certificate ({alert})"
        case aiohttp.ClientConnectorSSLError() | ssl.SSLError():
            return "the server does not speak TLS as a head agent does"
        case aiohttp.ClientConnectorError() if err.errno == errno.ECONNREFUSED:
            return "the connection is refused: nothing listens there"
        case aiohttp.ClientConnectorError() if err.errno == errno.ETIMEDOUT:
            return _NO_ANSWER
        case aiohttp.ConnectionTimeoutError():
            return _NO_ANSWER
        case TimeoutError():
            return "it did not answer in time"
        case aiohttp.ServerDisconnectedError() | ConnectionError():
            return "the connection was interrupted"
        case aiohttp.ClientOSError():
            return err.strerror or "the connection broke"
        case _:
            return str(err)[:200] or "the connection broke"


def _tls_alert(err: BaseException) -> str | None:
    """Return the TLS alert of the other end, if an alert caused the error."""
    cause: BaseException | None = err
    while cause is not None:
        _, prefix, alert = str(getattr(cause, "reason", None)).partition("ALERT_")
        if prefix and isinstance(cause, ssl.SSLError):
            return alert.lower().replace("_", " ")
        cause = cause.__cause__ or cause.__context__
    return None
