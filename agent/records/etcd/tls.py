"""The TLS contexts for requests to etcd."""

import ssl
from collections.abc import Callable, Hashable, Mapping
from datetime import datetime
from functools import lru_cache, partial
from pathlib import Path
from typing import TypedDict

from agent.base.errors import Unavailable
from agent.tls.client_contexts import member_context, own_etcd_context, server_name
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.tls.system_policy import PolicyContext

PROXY_PATH = "/api/v1/database/etcd"
"""The path at which another head's agent forwards requests to its member (`agent.cluster.etcd_member.peer_routes`)."""


class TlsOptions(TypedDict, total=False):
    """Arguments for a request of aiohttp. Empty for plain HTTP."""

    ssl: ssl.SSLContext
    server_hostname: str


TlsProvider = Callable[[str], TlsOptions]
"""Returns the options for a URL at this moment, because certificates are renewed. Raises Unavailable."""


class HeadsTlsProvider:
    """Has one context for this head's member, and one for the agents of all other heads.

    If this head's certificate or a `connection_key` changes, a new context makes aiohttp open new connections.
    """

    def __init__(
        self, identity: Callable[[], HeadIdentity], members: Callable[[], ClusterMembers], now: Callable[[], datetime]
    ) -> None:
        self._identity = identity
        self._members = members
        self._now = now
        self._own_context = lru_cache(maxsize=1)(partial(own_etcd_context, now=now))
        self._heads_context: tuple[HeadIdentity, Mapping[str, Hashable], ssl.SSLContext] | None = None

    def __call__(self, url: str) -> TlsOptions:
        """Return the options for a URL. Raises Unavailable."""
        identity = self._identity()
        if not url.endswith(PROXY_PATH):
            return {"ssl": self._own_context(identity)}
        heads = self._members().heads
        uid = next((uid for uid, head in heads.items() if head.url and url == proxy_url(head.url)), None)
        if uid is None:
            raise Unavailable("no head of this cluster has this URL any more")
        keys = {other: head.connection_key for other, head in heads.items()}
        if self._heads_context is None or self._heads_context[:2] != (identity, keys):
            self._heads_context = identity, keys, member_context(identity, heads, self._now)
        return {"ssl": self._heads_context[2], "server_hostname": server_name(uid)}


def proxy_url(url: str) -> str:
    """Return the URL at which an agent forwards requests to etcd."""
    return url.rstrip("/") + PROXY_PATH


class SiteTlsProvider:
    """Returns the context for the site's own etcd. Loads the certificates again if a file changes."""

    def __init__(self, ca_file: Path, certificate: Path | None) -> None:
        self._ca_file = ca_file
        self._certificate_file = certificate
        self._file_stamps: tuple[tuple[int, int, int], ...] = ()
        self._context: ssl.SSLContext | None = None

    def __call__(self, _url: str) -> TlsOptions:
        """Return the options. Raises Unavailable if a file cannot be used."""
        try:
            files = [path for path in (self._ca_file, self._certificate_file) if path]
            stamps = tuple((s.st_ino, s.st_mtime_ns, s.st_size) for s in (path.stat() for path in files))
            if self._context is None or stamps != self._file_stamps:
                self._context = self._load_context()
                self._file_stamps = stamps
        except (OSError, ssl.SSLError) as err:
            raise Unavailable(
                f"cannot connect to etcd: cannot load the certificates of [etcd]: {err.strerror or err}"
            ) from err
        return {"ssl": self._context}

    def _load_context(self) -> ssl.SSLContext:
        context = PolicyContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self._ca_file)
        if self._certificate_file is not None:
            context.load_cert_chain(self._certificate_file)
        return context
