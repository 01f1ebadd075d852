"""TLS of the server: this head's certificate, and the CAs of clients' certificates.

Both change while the server runs. A listener's context cannot be replaced, but each handshake can get a new one. TLS
accepts a certificate if the CA of any record issued it. `agent.tls.peer_authentication` then checks each request.
"""

import contextlib
import ssl
from collections.abc import Callable
from time import monotonic
from typing import override

import structlog

from agent.base.errors import AgentError, Unavailable
from agent.base.jobs.outage import Outage
from agent.base.text.advice import Worded
from agent.tls.ca_certificates import select_trusted_cas
from agent.tls.cluster_members import ClusterMembers
from agent.tls.context_cache import ContextCache, trust_cas
from agent.tls.identity import INTERNAL_DOMAIN, HeadIdentity
from agent.tls.limits import HandshakeTooLarge, LimitedContext, LimitedSslObject
from agent.tls.site_certificate import SiteCertificate, SiteCertificateFiles, load_site_certificate

log = structlog.get_logger()

_NO_CERTIFICATE_COMPRESSION = 1 << 33 | 1 << 34
"""Two options of OpenSSL 3.2 that Python does not name. Compression would defeat the size limit of a handshake."""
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
        self._head_contexts = ContextCache[HeadIdentity](_server_context)
        self._site_contexts = ContextCache[SiteCertificateFiles](_server_context)
        self._context_inputs = identity(), frozenset([(identity().uid, identity().ca_pem)])
        self._trusted_cas = frozenset([identity().ca_pem])
        self._head_context = self._head_contexts.get(identity(), self._trusted_cas)
        self.listener_context = _server_context(identity())
        """The context for the listeners. `_select_context` replaces it in each handshake."""
        trust_cas(self.listener_context, identity().ca_pem)  # A connection keeps the flags that this sets.
        self.listener_context.sni_callback = self._select_context
        self.listener_context.sslobject_class = _reporting_class(self._log_refusal)
        self._refusals, self._last_refusal = Outage(0.0), float("-inf")
        self.refresh()

    def refresh(self) -> None:
        """Update the context if the CAs or this head's certificate changed. Keeps the old one if this fails.

        Each handshake calls this too. An earlier call only saves it some milliseconds.
        """
        identity, (_, ca_pems) = self._identity(), self._context_inputs
        with contextlib.suppress(Unavailable):
            ca_pems = self._members().ca_pems | {(identity.uid, identity.ca_pem)}
        if (identity, ca_pems) == self._context_inputs:
            return
        self._context_inputs, self._trusted_cas = (identity, ca_pems), select_trusted_cas(ca_pems)
        try:
            self._head_context = self._head_contexts.get(identity, self._trusted_cas)
        except AgentError as err:
            log.warning("TLS keeps its former certificates: the new ones cannot be loaded", reason=Worded(err.message))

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
        try:
            return self._site_contexts.get(files, self._trusted_cas)
        except AgentError:
            return self._head_context  # A file has just changed. The next handshake loads it again.


def _reporting_class(on_refused: Callable[[str], None]) -> type[ssl.SSLObject]:
    """Return a class of connections that tell both ends why their handshake failed."""

    class ReportingSslObject(LimitedSslObject):
        _has_failed = False

        @override
        def do_handshake(self) -> None:
            if not self._has_failed:
                try:
                    return super().do_handshake()
                except ssl.SSLWantReadError:
                    raise
                except ssl.SSLError as err:
                    if isinstance(err, ssl.SSLCertVerificationError):
                        on_refused(err.verify_message)
                    if isinstance(err, HandshakeTooLarge) or not self.outgoing.pending:
                        raise
                    self._has_failed = True
            # After any other error asyncio would close without sending the alert. Now the client closes.
            self.incoming.read()
            raise ssl.SSLWantReadError

    return ReportingSslObject


def _server_context(certificate: HeadIdentity | SiteCertificateFiles) -> ssl.SSLContext:
    """Build a context with this head's certificate, or with the site's. Raises Unavailable if it cannot be loaded."""
    context = LimitedContext(ssl.PROTOCOL_TLS_SERVER)
    context.verify_mode = ssl.CERT_OPTIONAL
    context.options |= ssl.OP_NO_RENEGOTIATION | _NO_CERTIFICATE_COMPRESSION
    # TLS 1.3 then resumes no sessions. A resumed session of TLS 1.2 has the certificate of the first handshake, which
    # the rules check again for each request.
    context.num_tickets = 0
    path = certificate.certificate_path if isinstance(certificate, HeadIdentity) else certificate.certificate
    try:
        if isinstance(certificate, HeadIdentity):
            context.load_cert_chain(path)
        else:
            load_site_certificate(context, certificate)
    except OSError as err:
        raise Unavailable(f"cannot load {path}: {err.strerror or err}") from err
    return context
