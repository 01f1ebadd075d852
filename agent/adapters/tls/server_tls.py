"""TLS of the server: this head's certificate, and the CAs of clients' certificates.

Both change while the server runs. A listener's context cannot be replaced, but each handshake can get a new one. TLS
accepts a certificate if the CA of any record issued it. `agent.heads.peer_authentication` then checks each request.
"""

from __future__ import annotations

import contextlib
import ssl
from collections.abc import Callable, Iterable
from time import monotonic

import structlog
from cryptography.hazmat.primitives.serialization import Encoding
from typing_extensions import override

from agent.adapters.tls.peer_certificate import parse_cas
from agent.adapters.tls.site_certificate import SiteCertificate, SiteCertificateFiles, load_site_certificate
from agent.errors import AgentError, Unavailable
from agent.heads.cluster_members import ClusterMembers
from agent.heads.identity import INTERNAL_DOMAIN, HeadIdentity
from agent.heads.outage import Outage

log = structlog.get_logger()

_NO_CHECK_TIME = 0x200000
"""X509_V_FLAG_NO_CHECK_TIME of OpenSSL's x509_vfy.h, which Python does not name."""
_REFUSAL_LOG_DELAY = 30.0
"""Seconds. While a head joins, it and the cluster refuse each other for a few seconds, which is normal."""
_REFUSAL_PAUSE = 600.0
"""Seconds without a refused certificate after which the next one begins a new outage."""


class ServerTls:
    """Selects the context for each handshake."""

    def __init__(
        self,
        members: Callable[[], ClusterMembers],
        identity: Callable[[], HeadIdentity],
        site: SiteCertificate | None = None,
    ) -> None:
        """Raises Unavailable if this head's certificate cannot be loaded. Blocks."""
        self._site_certificate = site
        self._members = members
        self._identity = identity
        self._context_inputs: tuple[HeadIdentity, frozenset[str]] = (identity(), frozenset())
        self._site_context: tuple[SiteCertificateFiles, ssl.SSLContext, ssl.SSLContext] | None = None
        """The site's files, their context, and the value of `_head_context` when that context was built."""
        self._head_context = server_context(*self._context_inputs)
        self.listener_context = server_context(*self._context_inputs)
        """The context for the listeners. `_select_context` replaces it in each handshake."""
        self.listener_context.sni_callback = self._select_context
        self.listener_context.sslobject_class = self._handshake_class()
        self._refusals, self._last_refusal = Outage(0.0), float("-inf")
        self.refresh()

    def refresh(self) -> None:
        """Build a new context if the CAs or this head's certificate changed. Keeps the old one if this fails.

        Each handshake calls this too. An earlier call only saves it some milliseconds.
        """
        identity, (_, ca_pems) = self._identity(), self._context_inputs
        with contextlib.suppress(Unavailable):
            ca_pems = frozenset(head.ca_pem for head in self._members().heads.values() if head.ca_pem)
        if (identity, ca_pems) == self._context_inputs:
            return
        self._context_inputs = (identity, ca_pems)
        try:
            self._head_context = server_context(identity, ca_pems)
        except AgentError as err:
            log.warning("TLS keeps its former certificates: the new ones cannot be loaded", reason=err.reason)

    def _handshake_class(self) -> type[_ServerHandshake]:
        class Handshake(_ServerHandshake):
            on_refused = staticmethod(self._log_refusal)

        return Handshake

    def _log_refusal(self, reason: str) -> None:
        now = monotonic()
        if now - self._last_refusal > _REFUSAL_PAUSE:
            self._refusals = Outage(now)
        self._last_refusal = now
        if self._refusals.should_log(reason, now, _REFUSAL_LOG_DELAY):
            log.warning(
                "Certificate of a client refused",
                reason=reason,
                todo="if the client is a head, add the CA that issued its certificate to the ca_pem of its record",
            )
        else:
            log.debug("Certificate of a client refused", reason=reason)

    def _select_context(self, connection: ssl.SSLObject, name: str | None, _context: ssl.SSLContext) -> None:
        """Set the context of a handshake. OpenSSL calls this even if the client sends no server name."""
        self.refresh()
        is_head = name is not None and name.endswith(f".{INTERNAL_DOMAIN}")
        connection.context = self._head_context if is_head else self._context_for_clients()

    def _context_for_clients(self) -> ssl.SSLContext:
        """Return the context with the site's certificate, or with the head's own if the site has no valid one."""
        files = self._site_certificate.files() if self._site_certificate is not None else None
        if files is None:
            return self._head_context
        if self._site_context is None or (self._site_context[0], self._site_context[2]) != (files, self._head_context):
            try:
                context = server_context(*self._context_inputs, site=files)
            except AgentError:
                return self._head_context  # A file has just changed. The next handshake loads it again.
            self._site_context = files, context, self._head_context
        return self._site_context[1]


class _ServerHandshake(ssl.SSLObject):
    """A handshake that sends the TLS alert if the client's certificate is refused.

    asyncio alone closes the connection before it sends the alert.
    """

    on_refused: Callable[[str], None]
    _failure: ssl.SSLError | None = None

    @override
    def do_handshake(self) -> None:
        """Raise SSLError. For an untrusted certificate, the first call writes the alert, and the second one raises."""
        if self._failure is not None:
            raise self._failure
        try:
            super().do_handshake()
        except ssl.SSLCertVerificationError as err:
            self.on_refused(err.verify_message)
            self._failure = err
            raise ssl.SSLWantReadError from err


def server_context(
    identity: HeadIdentity, ca_pems: Iterable[str], site: SiteCertificateFiles | None = None
) -> ssl.SSLContext:
    """Build a context with the site's certificate, or else with this head's.

    Clients may present a certificate of this head's CA or of `ca_pems`.
    Raises Unavailable if the certificate cannot be loaded.
    """
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = ssl.CERT_OPTIONAL
    # Each CA of a record is trusted, also if it is not self-signed. The rules for each request check the direct issuer
    # and the dates. They can tell the caller that its clock or certificate is wrong.
    context.verify_flags |= ssl.VerifyFlags.VERIFY_X509_PARTIAL_CHAIN | _NO_CHECK_TIME
    context.options |= ssl.OP_NO_RENEGOTIATION
    # TLS 1.3 then resumes no sessions. A resumed session of TLS 1.2 has the certificate of the first handshake, which
    # the rules check again for each request.
    context.num_tickets = 0
    try:
        if site is not None:  # Never both: OpenSSL keeps one certificate for each type of key, and then chooses.
            load_site_certificate(context, site)
        else:
            context.load_cert_chain(identity.certificate_path)
    except (OSError, ssl.SSLError) as err:
        raise Unavailable(
            f"cannot load {site.certificate if site else identity.certificate_path}: {err.strerror or err}"
        ) from err
    for der in _distinct_cas((identity.ca_pem, *ca_pems)):
        try:
            context.load_verify_locations(cadata=der)
        except ssl.SSLError as err:
            log.warning("CA of a record is not trusted: OpenSSL refuses it", reason=str(err))
    return context


def _distinct_cas(ca_pems: Iterable[str]) -> Iterable[bytes]:
    certificates = (certificate for pem in dict.fromkeys(ca_pems) for certificate in parse_cas(pem))
    return dict.fromkeys(certificate.public_bytes(Encoding.DER) for certificate in certificates)
