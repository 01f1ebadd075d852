"""The authorizer: the callers that may use each kind of route, and the authentication of a connection."""

import socket
import struct
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import timedelta
from types import SimpleNamespace
from typing import Any, cast

import msgspec
import pytest
from aiohttp import web
from multidict import CIMultiDict

from agent.base.api.endpoint import Endpoint
from agent.base.errors import Forbidden, Unauthorized, Unavailable
from agent.config import AccessConfig as AccessConfig
from agent.config import Config, LiveConfig
from agent.config.compat import RetiredKeys
from agent.tls.peer_certificate import PeerCertificate
from agent.tokens.jwt import JwtVerifier
from agent.web.access.authorization import Authorizer
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess
from tests.support.fakes.clock import StillClock
from tests.support.fakes.cluster_members import CLUSTER, ME, PEER, Roster, head, members
from tests.support.keys.pki import authority, certificate
from tests.support.keys.ssh import pair, signed
from tests.support.web.routes import ROUTES

SSH = pair("ed25519")


class Socket:
    """The parts of a socket that the authorizer uses."""

    def __init__(self, family: socket.AddressFamily, uid: int = 0) -> None:
        self.family = family
        self.uid = uid
        self.asked = 0

    def getsockopt(self, level: int, option: int, size: int) -> bytes:
        """SO_PEERCRED."""
        assert (level, option) == (socket.SOL_SOCKET, socket.SO_PEERCRED)
        self.asked += 1
        return struct.pack("iII", 4711, self.uid, 100)[:size]


class Transport:
    """A connection's transport."""

    def __init__(
        self, sock: Socket, peer: str = "192.0.2.9", here: str = "192.0.2.1", certificate: bytes | None = None
    ) -> None:
        tls = SimpleNamespace(getpeercert=lambda **_: certificate)
        self.facts: Mapping[str, Any] = {
            "ssl_object": tls,
            "socket": sock,
            "peername": (peer, 40000),
            "sockname": (here, 52390),
        }

    def get_extra_info(self, name: str) -> Any:
        """One of the facts."""
        return self.facts.get(name)


@dataclass
class Request:
    """The parts of a request that the authorizer uses."""

    transport: Transport | None
    headers: CIMultiDict[str] = field(default_factory=CIMultiDict)


class AuthorizerSetup:
    """An authorizer and its dependencies."""

    def __init__(self) -> None:
        self.live, self.clock = LiveConfig(Config()), StillClock()
        self.roster = Roster(members({PEER: head(None, "192.0.2.9")}, me=head(ssh_public=SSH.public)))
        self.authorizer = Authorizer(
            self.live, self.roster, JwtVerifier().verify, PeerCertificate.from_der, lambda: ("192.0.2.1",), self.clock
        )

    def authorize(
        self, access: RouteAccess, request: Request, permission: str | None = None, method: str = "GET"
    ) -> Any:
        """Authorize a request. A GET is for one of the lists that an address opens."""
        route = Route(
            Endpoint(method, "/x"), access, permission, handler=_nothing, is_open_to_addresses=method == "GET"
        )
        return self.authorizer.bind(route, cast("web.BaseRequest", request))()

    def token(self, **changes: Any) -> str:
        """A token, good unless changed."""
        at = int(self.clock.now().timestamp())
        body = {"iss": ME, "sub": "alice", "aud": CLUSTER, "perms": ["HeadsRead"], "exp": at + 60} | changes
        return signed(body, SSH.key, "EdDSA")


async def _nothing(call: RequestContext) -> Result:
    return Result()


def over_socket(uid: int = 0) -> Request:
    """A request of a local user."""
    return Request(Transport(Socket(socket.AF_UNIX, uid)))


def over_tcp(*authorization: str, peer: str = "192.0.2.9") -> Request:
    """A request from elsewhere."""
    headers = CIMultiDict[str]([("Authorization", value) for value in authorization])
    return Request(Transport(Socket(socket.AF_INET6), peer), headers)


@pytest.fixture
def setup() -> AuthorizerSetup:
    """An authorizer."""
    return AuthorizerSetup()


_FOR_PEOPLE = [access for access in RouteAccess if access is not RouteAccess.OTHER_HEAD]


@pytest.mark.parametrize("access", _FOR_PEOPLE)
def test_root_on_the_socket_opens_every_route(setup: AuthorizerSetup, access: RouteAccess) -> None:
    setup.roster.now = Unavailable("damaged")
    caller = setup.authorize(access, over_socket(), "HeadsRead")
    assert (caller.local, caller.uid, caller.address) == (True, 0, "local")


@pytest.mark.parametrize("access", _FOR_PEOPLE)
def test_an_operator_cannot_open_routes_for_root(setup: AuthorizerSetup, access: RouteAccess) -> None:
    if access is RouteAccess.ROOT:
        with pytest.raises(Forbidden, match="not uid 1000") as caught:
            setup.authorize(access, over_socket(1000))
        assert caught.value.code == "root-only"
    else:
        assert setup.authorize(access, over_socket(1000)).uid == 1000


@pytest.mark.parametrize("uid", [0, 1000])
def test_the_socket_does_not_open_routes_for_other_heads(setup: AuthorizerSetup, uid: int) -> None:
    with pytest.raises(Forbidden) as caught:
        setup.authorize(RouteAccess.OTHER_HEAD, over_socket(uid))
    assert caught.value.code == "heads-only"


def test_routes_for_other_heads_need_a_certificate(setup: AuthorizerSetup) -> None:
    assert setup.authorize(RouteAccess.KNOWN_HEAD, over_tcp()).authenticated_by == "address"
    with pytest.raises(Forbidden) as caught:
        setup.authorize(RouteAccess.OTHER_HEAD, over_tcp())
    assert caught.value.code == "not-a-known-head"


@pytest.mark.parametrize("addresses", ["read", "all"])
def test_an_address_never_opens_a_route_that_needs_a_certificate(setup: AuthorizerSetup, addresses: str) -> None:
    setup.live.config = replace(setup.live.config, access=replace(setup.live.config.access, addresses=addresses))
    with pytest.raises(Forbidden, match="needs the certificate") as caught:
        setup.authorize(RouteAccess.HEAD_CERTIFICATE, over_tcp(), method="DELETE")
    assert caught.value.code == "not-a-known-head"


def list_open_to_an_address(setup):
    opened = set()
    for route in (route for route in ROUTES if route.access is not RouteAccess.PUBLIC):
        with suppress(Forbidden, Unauthorized):
            setup.authorizer.bind(route, over_tcp())()
            opened.add(f"{route.method} {route.path}")
    return opened


def test_by_default_an_address_opens_only_the_two_lists_of_the_specification(setup: AuthorizerSetup) -> None:
    assert list_open_to_an_address(setup) == {"GET /head/services", "GET /head/files/unused"}
    setup.live.config = replace(setup.live.config, access=AccessConfig(addresses="all"))
    assert list_open_to_an_address(setup) > {"GET /head/doctor", "POST /head/services", "GET /head/files/unused"}
    setup.live.config = replace(setup.live.config, access=AccessConfig(addresses="none"))
    assert list_open_to_an_address(setup) == set()


def test_a_changed_address_setting_applies_to_open_connections(setup: AuthorizerSetup) -> None:
    request = over_tcp()
    assert setup.authorize(RouteAccess.KNOWN_HEAD, request).head_uid == PEER
    with pytest.raises(
        Forbidden, match=rf"address alone.* --cert .*\[access\] addresses.* run: cw-headctl --head {ME}"
    ) as caught:
        setup.authorize(RouteAccess.KNOWN_HEAD, request, method="POST")
    assert caught.value.code == "not-a-known-head"
    setup.live.config = replace(setup.live.config, access=AccessConfig(addresses="all"))
    assert setup.authorize(RouteAccess.KNOWN_HEAD, request, method="POST").head_uid == PEER


def test_the_peer_uid_is_read_once_per_connection(setup: AuthorizerSetup) -> None:
    request = over_socket(1000)
    callers = {id(setup.authorize(RouteAccess.LOCAL, request)) for _ in range(3)}
    assert len(callers) == 1
    assert request.transport
    assert request.transport.facts["socket"].asked == 1


@pytest.mark.parametrize("access", [RouteAccess.LOCAL, RouteAccess.ROOT])
def test_local_routes_are_refused_over_tcp(setup: AuthorizerSetup, access: RouteAccess) -> None:
    with pytest.raises(Forbidden, match="Unix socket") as caught:
        setup.authorize(access, over_tcp(f"Bearer {setup.token()}"))
    assert caught.value.code == "local-only"


def test_a_public_route_needs_no_authentication(setup: AuthorizerSetup) -> None:
    setup.roster.now = Unavailable("damaged")
    caller = setup.authorize(RouteAccess.PUBLIC, over_tcp("Bearer junk"))
    assert (caller.local, caller.address, caller.claims, caller.head_uid) == (False, "192.0.2.9", None, None)


def test_a_token_with_the_permission_opens_a_token_route(setup: AuthorizerSetup) -> None:
    for scheme in ("Bearer", "bearer", "BEARER"):
        caller = setup.authorize(RouteAccess.TOKEN, over_tcp(f"{scheme} {setup.token()}"), "HeadsRead")
        assert (caller.claims.subject, caller.head_uid, caller.local) == ("alice", None, False)


@pytest.mark.parametrize(
    "authorization",
    [
        [],
        ["Bearer"],
        ["Bearer "],
        ["Basic cm9vdDpyb290"],
        ["junk"],
        [""],
        ["Bearer a.b.c", "Bearer a.b.c"],
        ["Bearer x"],
    ],
)
def test_a_token_route_without_a_valid_header_is_401(setup: AuthorizerSetup, authorization: list[str]) -> None:
    with pytest.raises(Unauthorized):
        setup.authorize(RouteAccess.TOKEN, over_tcp(*authorization), "HeadsRead")


@pytest.mark.parametrize("permission", ["HeadsWrite", "headsread", None])
def test_a_missing_permission_is_403_and_named(setup: AuthorizerSetup, permission: str | None) -> None:
    with pytest.raises(Forbidden, match=str(permission)) as caught:
        setup.authorize(RouteAccess.TOKEN, over_tcp(f"Bearer {setup.token()}"), permission)
    assert caught.value.code == "permission"


def test_a_known_head_opens_no_token_route(setup: AuthorizerSetup) -> None:
    assert setup.authorize(RouteAccess.KNOWN_HEAD, over_tcp()).head_uid == PEER
    with pytest.raises(Unauthorized):
        setup.authorize(RouteAccess.TOKEN, over_tcp(), "HeadsRead")


def test_a_token_opens_no_known_head_route(setup: AuthorizerSetup) -> None:
    with pytest.raises(Forbidden, match="a token does not open it") as caught:
        setup.authorize(RouteAccess.KNOWN_HEAD, over_tcp(f"Bearer {setup.token()}", peer="192.0.2.77"))
    assert caught.value.code == "not-a-known-head"


def test_forwarded_headers_are_ignored(setup: AuthorizerSetup) -> None:
    request = over_tcp(peer="192.0.2.77")
    request.headers.extend({"X-Forwarded-For": "192.0.2.9", "Forwarded": "for=192.0.2.9", "X-Real-IP": "192.0.2.9"})
    with pytest.raises(Forbidden):
        setup.authorize(RouteAccess.KNOWN_HEAD, request)


@pytest.mark.parametrize("peer", ["192.0.2.9", "::ffff:192.0.2.9"])
def test_a_head_is_authenticated_by_its_address(setup: AuthorizerSetup, peer: str) -> None:
    caller = setup.authorize(RouteAccess.KNOWN_HEAD, over_tcp(peer=peer))
    assert (caller.head_uid, caller.authenticated_by, caller.address) == (PEER, "address", "192.0.2.9")


def test_the_caller_has_the_id_of_its_token(setup: AuthorizerSetup) -> None:
    caller = setup.authorize(RouteAccess.TOKEN, over_tcp(f"Bearer {setup.token(jti='t-7')}"), "HeadsRead")
    assert (caller.claims.subject, caller.claims.token_id) == ("alice", "t-7")


def test_a_missing_permission_names_the_subject(setup: AuthorizerSetup) -> None:
    with pytest.raises(Forbidden, match="token of alice"):
        setup.authorize(RouteAccess.TOKEN, over_tcp(f"Bearer {setup.token()}"), "HeadsWrite")


def test_changed_members_end_the_cached_authentication(setup: AuthorizerSetup) -> None:
    request = over_tcp()
    assert setup.authorize(RouteAccess.KNOWN_HEAD, request).head_uid == PEER
    before = setup.roster.now
    setup.roster.now = members()
    with pytest.raises(Forbidden):
        setup.authorize(RouteAccess.KNOWN_HEAD, request)
    setup.roster.now = before
    assert setup.authorize(RouteAccess.KNOWN_HEAD, request).head_uid == PEER
    setup.live.config = replace(setup.live.config, access=AccessConfig(addresses="none"))
    with pytest.raises(Forbidden, match="certificate: "):
        setup.authorize(RouteAccess.KNOWN_HEAD, request)


def test_without_a_database_token_and_head_routes_are_503(setup: AuthorizerSetup) -> None:
    setup.roster.now = Unavailable("damaged")
    with pytest.raises(Unavailable):
        setup.authorize(RouteAccess.KNOWN_HEAD, over_tcp())
    with pytest.raises(Unavailable):
        setup.authorize(RouteAccess.TOKEN, over_tcp("Bearer a.b.c"), "HeadsRead")
    with pytest.raises(Unauthorized):
        setup.authorize(RouteAccess.TOKEN, over_tcp(), "HeadsRead")


def test_a_closed_connection_is_refused(setup: AuthorizerSetup) -> None:
    with pytest.raises(Forbidden):
        setup.authorize(RouteAccess.PUBLIC, Request(None))


def test_the_retired_known_heads_lets_only_heads_without_a_ca_send_changes(setup: AuthorizerSetup) -> None:
    setup.live.config = replace(setup.live.config, retired=RetiredKeys(known_heads=("certificate", "address")))
    assert setup.authorize(RouteAccess.KNOWN_HEAD, over_tcp(), method="POST").head_uid == PEER
    setup.roster.now = members({PEER: msgspec.structs.replace(head(None, "192.0.2.9"), ca_pem="a CA")})
    with pytest.raises(Forbidden, match="address alone"):
        setup.authorize(RouteAccess.KNOWN_HEAD, over_tcp(), method="POST")


def test_an_open_connection_ends_with_its_certificate(setup: AuthorizerSetup) -> None:
    now = setup.clock.now()
    ca = authority(valid=(now, now + timedelta(days=1)))
    shown = certificate(ca, PEER, valid=(now, now + timedelta(hours=1)))
    setup.roster.now = members({PEER: head(ca.pem)})
    request = Request(Transport(Socket(socket.AF_INET6), certificate=shown.der))
    assert setup.authorize(RouteAccess.KNOWN_HEAD, request).authenticated_by == "certificate"
    setup.clock.move(3601)
    with pytest.raises(Forbidden, match="has expired"):
        setup.authorize(RouteAccess.KNOWN_HEAD, request)


@pytest.mark.parametrize("headers", [["Basic {}"], ["Bearer {}", "Bearer {}"], ["Bearer "]])
def test_a_token_counts_only_in_a_single_bearer_header(setup: AuthorizerSetup, headers: list[str]) -> None:
    request = over_tcp(*(header.format(setup.token()) for header in headers))
    with pytest.raises(Unauthorized, match="invalid Authorization header"):
        setup.authorize(RouteAccess.TOKEN, request, "HeadsRead")


def test_heads_write_includes_only_the_permission_to_join(setup: AuthorizerSetup) -> None:
    request = over_tcp(f"Bearer {setup.token(perms=['HeadsWrite'])}")
    setup.authorize(RouteAccess.TOKEN, request, "HeadsJoin")
    with pytest.raises(Forbidden, match="ImagesWrite"):
        setup.authorize(RouteAccess.TOKEN, request, "ImagesWrite")
