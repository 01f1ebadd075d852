"""TLS contexts for connections to other heads.

They authenticate the server within the handshake, by the same rules as clients (`agent.tls.peer_authentication`). So
nothing is sent to another machine that answers at the URL of a head.
"""

import ssl
from collections.abc import Callable, Mapping
from datetime import datetime
from typing import override

from agent.base.errors import Unavailable
from agent.base.text.advice import Text
from agent.tls.cluster_members import Head
from agent.tls.context_cache import trust_cas
from agent.tls.identity import INTERNAL_DOMAIN, HeadIdentity
from agent.tls.limits import LimitedContext, LimitedSslObject
from agent.tls.peer_authentication import NotAuthenticated, authenticate_server
from agent.tls.peer_certificate import PeerCertificate
from agent.tls.system_policy import PolicyContext

CertificateCheck = Callable[[PeerCertificate | None, str], object]
"""Checks the certificate of a server (None if it cannot be parsed), given the expected uid. Raises NotAuthenticated."""


class WrongCertificate(ssl.SSLCertVerificationError):
    """The certificate does not belong to the expected server."""

    def __init__(self, why: Text) -> None:
        super().__init__(1, str(why))
        self.explanation = why


class VerifyingContext(LimitedContext):
    """A context whose handshakes fail if `check_certificate` refuses the certificate of the server."""

    check_certificate: CertificateCheck
    server_name: str | None = None
    """The TLS server name of all connections. None if each connection has its own."""

    @override
    def wrap_bio(
        self,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        server_side: bool = False,  # the signature is the standard library's
        server_hostname: str | bytes | None = None,
        session: ssl.SSLSession | None = None,
    ) -> ssl.SSLObject:
        """See ssl.SSLContext."""
        name = self.server_name.encode() if self.server_name else server_hostname  # A str would load the IDNA tables.
        return super().wrap_bio(incoming, outgoing, server_side, name, session)


class _VerifyingSslObject(LimitedSslObject):
    @override
    def do_handshake(self) -> None:
        """Raise SSLError, or WrongCertificate before any request is sent."""
        super().do_handshake()
        context, der = self.context, self.getpeercert(binary_form=True)
        assert isinstance(context, VerifyingContext)
        uid = (self.server_hostname or "").removesuffix(f".{INTERNAL_DOMAIN}")
        try:
            context.check_certificate(PeerCertificate.from_der(der) if der is not None else None, uid)
        except NotAuthenticated as err:
            raise WrongCertificate(err.message) from err


def server_name(uid: str) -> str:
    """Return the TLS server name of a head. With any other name, it may present the site's certificate."""
    return f"{uid}.{INTERNAL_DOMAIN}"


def cluster_context(identity: HeadIdentity, check: CertificateCheck) -> VerifyingContext:
    """Return a context that presents this head's certificate. Raises Unavailable.

    OpenSSL verifies that the server has the key of its certificate. `check` must verify the certificate itself. With
    the CAs of all heads in OpenSSL, one head could hide the CA of another head by a CA with the same name.
    """
    context = _make_context(check)
    context.verify_mode = ssl.CERT_NONE
    _load_certificate(context, identity)
    return context


def member_context(identity: HeadIdentity, heads: Mapping[str, Head], now: Callable[[], datetime]) -> VerifyingContext:
    """Return a context for connections to these heads, each with its `server_name`. Raises Unavailable. Blocks."""
    return cluster_context(identity, lambda certificate, uid: authenticate_server(certificate, uid, heads[uid], now()))


def own_etcd_context(identity: HeadIdentity, now: Callable[[], datetime]) -> VerifyingContext:
    """Return a context for connections to this head's own etcd member. Raises Unavailable."""
    context = pinned_ca_context(identity.ca_pem, now)
    _load_certificate(context, identity)
    return context


def _load_certificate(context: ssl.SSLContext, identity: HeadIdentity) -> None:
    try:
        context.load_cert_chain(identity.certificate_path)
    except (OSError, ssl.SSLError) as err:
        raise Unavailable(f"cannot load {identity.certificate_path}: {err.strerror or err}") from err


def pinned_ca_context(ca_pem: str, now: Callable[[], datetime], head: str | None = None) -> VerifyingContext:
    """Return a context that trusts only certificates that this CA issued directly."""

    def check(certificate: PeerCertificate | None, _uid: str) -> None:
        periods = certificate.validity_periods(ca_pem) if certificate is not None else ()
        if not periods:
            raise NotAuthenticated("it is not issued directly by the CA whose hash was given")
        if not any(period.contains(now()) for period in periods):
            raise NotAuthenticated("it, or the CA that issued it, has expired or is not valid yet (compare the clocks)")

    context = _make_context(check)
    context.server_name = server_name(head or "any")
    trust_cas(context, ca_pem)
    return context


def unverified_context() -> ssl.SSLContext:
    """Return a context without any verification."""
    context = PolicyContext(ssl.PROTOCOL_TLS_CLIENT)
    _configure(context)
    context.verify_mode = ssl.CERT_NONE
    return context


def _make_context(check: CertificateCheck) -> VerifyingContext:
    context = VerifyingContext(ssl.PROTOCOL_TLS_CLIENT)
    _configure(context)
    context.check_certificate = check
    context.sslobject_class = _VerifyingSslObject
    return context


def _configure(context: ssl.SSLContext) -> None:
    context.check_hostname = False  # Names and addresses change. The uid in the certificate does not.
    # TLS 1.2 sends the client's certificate in plain text, before the server is authenticated.
    context.minimum_version = ssl.TLSVersion.TLSv1_3
