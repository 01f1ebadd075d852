"""The TLS contexts for requests to etcd."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from datetime import datetime
from pathlib import Path

from agent.adapters.peers.ssl_contexts import member_context, own_etcd_context
from agent.errors import Unavailable
from agent.heads.cluster_members import ClusterMembers
from agent.heads.identity import HeadIdentity

PROXY_PATH = "/api/v1/database/etcd"
"""The path at which another head's agent forwards requests to its member (`agent.api.handlers.peers`)."""


class HeadsTlsProvider:
    """Returns the contexts for this head's member and for the agents of other heads.

    A context is used until this head's certificate or the record of the other head changes.
    """

    def __init__(
        self, identity: Callable[[], HeadIdentity], members: Callable[[], ClusterMembers], now: Callable[[], datetime]
    ) -> None:
        self._identity = identity
        self._members = members
        self._now = now
        self._contexts: dict[str, tuple[object, ssl.SSLContext]] = {}

    def __call__(self, url: str) -> ssl.SSLContext:
        """Return the context for a URL. Raises Unavailable."""
        identity, head = self._identity(), None
        if url.endswith(PROXY_PATH):
            heads = self._members().heads.items()
            head = next(((uid, head) for uid, head in heads if head.url and url == proxy_url(head.url)), None)
            if head is None:
                raise Unavailable("no head of this cluster has this URL any more")
        known, context = self._contexts.get(url, (None, None))
        if context is None or known != (identity, head):
            context = member_context(identity, *head, self._now) if head else own_etcd_context(identity, self._now)
            self._contexts[url] = (identity, head), context
        return context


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

    def __call__(self, _url: str) -> ssl.SSLContext:
        """Return the context. Raises Unavailable if a file cannot be used."""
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
        return self._context

    def _load_context(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.minimum_version = ssl.TLSVersion.TLSv1_2
        context.load_verify_locations(self._ca_file)
        if self._certificate_file is not None:
            context.load_cert_chain(self._certificate_file)
        return context
