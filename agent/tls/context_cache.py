"""A TLS context for the server that trusts the CAs of all heads."""

import ssl
from collections.abc import Callable

import structlog
from cryptography.hazmat.primitives.serialization import Encoding

from agent.tls.ca_certificates import parse_cas

log = structlog.get_logger()


_NO_CHECK_TIME = 0x200000
"""X509_V_FLAG_NO_CHECK_TIME of OpenSSL's x509_vfy.h, which Python does not name."""


class ContextCache[C]:
    """Adds the CA of a new head to the present context, because each open connection keeps its context in memory."""

    def __init__(self, build: Callable[[C], ssl.SSLContext]) -> None:
        """`build` returns a context that presents a certificate, and trusts no CA yet."""
        self._build = build
        self._cached: tuple[C, frozenset[str], ssl.SSLContext] | None = None

    def get(self, certificate: C, ca_pems: frozenset[str]) -> ssl.SSLContext:
        """Return a context with this certificate and exactly these CAs. Raises the errors of `build`."""
        presented, trusted, context = self._cached or (None, frozenset[str](), None)
        if context is None or presented != certificate or not trusted <= ca_pems:  # OpenSSL cannot remove a CA.
            trusted, context = frozenset(), self._build(certificate)
        for ca_pem in ca_pems - trusted:
            trust_cas(context, ca_pem)
        self._cached = certificate, ca_pems, context
        return context


def trust_cas(context: ssl.SSLContext, ca_pem: str) -> None:
    """Trust each CA in the text, also if it is not self-signed, at any date.

    `agent.tls.peer_authentication` checks the direct issuer and the dates, with better messages.
    """
    context.verify_flags |= ssl.VerifyFlags.VERIFY_X509_PARTIAL_CHAIN | _NO_CHECK_TIME
    for ca in parse_cas(ca_pem):
        try:
            context.load_verify_locations(cadata=ca.public_bytes(Encoding.DER))
        except ssl.SSLError as err:
            log.warning("CA of a record is not trusted: OpenSSL refuses it", reason=str(err))
