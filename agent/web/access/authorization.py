"""Authorization: decides who calls, and whether the route is open to them."""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from functools import partial
from weakref import WeakKeyDictionary

import structlog
from aiohttp import web
from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.errors import Forbidden, Unauthorized, Unavailable
from agent.base.text.advice import Message, new_token_command
from agent.config import LiveConfig
from agent.tls.cluster_members import ClusterMembers
from agent.tls.peer_authentication import (
    AuthenticatedPeer,
    TlsPeer,
    authenticate_head,
    is_clone,
    normalize_address,
    refuse_address,
)
from agent.tls.peer_certificate import PeerCertificate
from agent.web.connections.listener import peer_uid
from agent.web.request.context import Caller
from agent.web.request.token_claims import VerifyToken, advise_new_token, check_permission
from agent.web.router import Route, RouteAccess

log = structlog.get_logger()

_COPIED_HEAD_TODO = "it is a copy of this head. Its agent stops itself, and its journal says what to do there"


@dataclass(slots=True)
class _ConnectionIdentity:
    """The peer of one connection, and the head that it was last authenticated as."""

    caller: Caller
    peer: TlsPeer | None = None
    """None on the Unix socket."""
    authenticated_peer: AuthenticatedPeer | None = None
    authenticated_members: ClusterMembers | None = None
    authenticated_modes: tuple[str, ...] = ()


class Authorizer:
    """The access rules of SECURITY.md.

    The Unix socket opens every route except those for other heads. Over TLS, a token opens only token routes, and a
    known head only the routes for heads.
    """

    def __init__(
        self,
        live: LiveConfig,
        members: Callable[[], ClusterMembers],
        verify_token: VerifyToken,
        read_certificate: Callable[[bytes], PeerCertificate | None],
        own_addresses: Callable[[], Collection[str]],
        clock: Clock,
    ) -> None:
        """`members` must return the same object until a member changes. It raises Unavailable without a database."""
        self._live = live
        self._members = members
        self._verify_token = verify_token
        self._read_certificate = read_certificate
        self._own_addresses = own_addresses
        self._clock = clock
        self._connections: WeakKeyDictionary[asyncio.BaseTransport, _ConnectionIdentity] = WeakKeyDictionary()

    def bind(self, route: Route, request: web.BaseRequest) -> Callable[[], Caller]:
        """Return a function that authorizes the request, and returns the caller. Long connections call it again.

        That function raises Unauthorized, Forbidden or Unavailable, and never blocks. It does not keep the request.
        """
        connection = self._connection_identity(request)
        if connection is None:
            raise Forbidden("the connection is closed", code="closed")
        return partial(self._authorize, route, request.headers.getall("Authorization", []), connection)

    def _authorize(self, route: Route, credentials: Sequence[str], connection: _ConnectionIdentity) -> Caller:
        if connection.peer is None:
            return _authorize_unix_socket(route, connection.caller)
        match route.access:
            case RouteAccess.PUBLIC:
                return connection.caller
            case RouteAccess.TOKEN:
                return self._authorize_token(route, credentials, connection)
            case RouteAccess.KNOWN_HEAD | RouteAccess.HEAD_CERTIFICATE | RouteAccess.OTHER_HEAD:
                return self._authorize_known_head(route, credentials, connection, connection.peer)
            case RouteAccess.LOCAL | RouteAccess.ROOT:
                raise Forbidden(
                    "only the Unix socket of this head answers this request. Log in there and use cw-headctl",
                    code="local-only",
                )

    def identify_peer(self, request: web.BaseRequest) -> Caller | None:
        """Return the address or uid of the client, without authorization. Returns None if the connection is closed."""
        connection = self._connection_identity(request)
        return connection.caller if connection is not None else None

    def _connection_identity(self, request: web.BaseRequest) -> _ConnectionIdentity | None:
        transport = request.transport
        if transport is None:
            return None
        connection = self._connections.get(transport)
        if connection is None:
            connection = self._connections[transport] = self._identify_connection(transport)
        return connection

    def _identify_connection(self, transport: asyncio.BaseTransport) -> _ConnectionIdentity:
        sock = transport.get_extra_info("socket")
        if sock.family == socket.AF_UNIX:
            uid = peer_uid(sock)
            is_owner = uid == self._live.mode.owner
            return _ConnectionIdentity(Caller(local=True, address="local", uid=uid, is_owner=is_owner))
        address = transport.get_extra_info("peername")[0]
        tls = transport.get_extra_info("ssl_object")
        der = tls.getpeercert(binary_form=True) if tls is not None else None
        certificate = self._read_certificate(der) if der is not None else None
        peer = TlsPeer(
            address=address,
            local_address=transport.get_extra_info("sockname")[0],
            certificate=certificate,
            has_unreadable_certificate=der is not None and certificate is None,
        )
        self._log_copied_head(peer)
        return _ConnectionIdentity(Caller(local=False, address=normalize_address(address) or address), peer)

    def _log_copied_head(self, peer: TlsPeer) -> None:
        """Log an error if another machine has this head's own certificate."""
        with contextlib.suppress(Unavailable):
            if is_clone(self._members().self_uid, peer, self._own_addresses()):
                log.error(
                    "Another machine runs as this head", address=normalize_address(peer.address), todo=_COPIED_HEAD_TODO
                )

    def _authorize_token(self, route: Route, credentials: Sequence[str], connection: _ConnectionIdentity) -> Caller:
        token = _bearer_token(credentials, route)
        try:
            claims = self._verify_token(token, self._members(), self._clock.now())
        except Unauthorized as err:
            raise advise_new_token(err, route.permission) from err
        check_permission(claims, route.permission)
        return replace(connection.caller, claims=claims)

    def _authorize_known_head(
        self, route: Route, credentials: Sequence[str], connection: _ConnectionIdentity, peer: TlsPeer
    ) -> Caller:
        members, addresses, now = self._members(), self._live.config.access.addresses, self._clock.now()
        modes = ("certificate",) if addresses == "none" else ("certificate", "address")
        head = connection.authenticated_peer
        if (
            head is None
            or connection.authenticated_members is not members
            or connection.authenticated_modes != modes
            or not head.is_valid(now)
        ):
            connection.authenticated_peer = None
            with_advice = not self._live.mode.advises_socket
            try:
                head = authenticate_head(members, modes, peer, self._own_addresses(), now, with_advice=with_advice)
            except Forbidden as err:
                if credentials:
                    raise Forbidden(Message(t"{err} (a token does not open it)"), code=err.code, data=err.data) from err
                raise
            connection.authenticated_peer = head
            connection.authenticated_members, connection.authenticated_modes = members, modes
        if head.mode == "address":
            self._check_address(route, head, members)
        return replace(connection.caller, head_uid=head.uid, authenticated_by=head.mode)

    def _check_address(self, route: Route, head: AuthenticatedPeer, members: ClusterMembers) -> None:
        """Every user of a head has its address, and so has each node behind its NAT."""
        config = self._live.config
        if route.access is not RouteAccess.KNOWN_HEAD:
            raise Forbidden("this route needs the certificate of another head", code="not-a-known-head")
        if route.is_open_to_addresses or config.access.addresses == "all":
            return
        if not config.retired.trusts_heads_without_ca or members.heads[head.uid].ca_pem:
            raise refuse_address(head, members.self_uid)


def _authorize_unix_socket(route: Route, caller: Caller) -> Caller:
    """Check what the socket's mode and group do not decide."""
    if route.access is RouteAccess.OTHER_HEAD:
        raise Forbidden("only the agents of other heads may send this request", code="heads-only")
    if route.access is RouteAccess.ROOT and not caller.has_root_rights:
        raise Forbidden(f"only root may send this request, not uid {caller.uid}. Use sudo", code="root-only")
    return caller


def _bearer_token(values: Sequence[str], route: Route) -> str:
    if not values:
        permissions = [route.permission] if route.permission else []
        raise Unauthorized(
            Message(
                t"this route needs a token. Run {new_token_command(*permissions, lifespan='1h')}, and send: "
                t"Authorization: Bearer <token>"
            )
        )
    scheme, _, token = values[0].partition(" ")
    if len(values) > 1 or scheme.lower() != "bearer" or not token.strip():
        raise Unauthorized("invalid Authorization header. Send one: Authorization: Bearer <token>")
    return token.strip()
