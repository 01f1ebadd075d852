"""The links between heads that the heartbeats show to be broken."""

import asyncio
import contextlib
from collections.abc import Callable, Set

from agent.config import LiveConfig
from agent.peers.head_status import ClusterView

Links = Set[frozenset[str]]
"""Each link is the uids of its two heads."""

_POLL_INTERVAL = 0.2


def find_broken_links(view: ClusterView, self_uid: str, timeout: float) -> Links:
    """Return the links on which one head has not heard the other for `timeout` seconds.

    Only a head that exchanges heartbeats with this one tells whom it hears. Other reports are old or incomplete.
    """
    own = view.statuses.get(self_uid)
    listeners = [self_uid]
    for uid, status in view.statuses.items():
        if own is not None and uid in own.heard_by and status.heard_by.get(self_uid, timeout) < timeout:
            listeners.append(uid)
    return {
        frozenset((listener, uid))
        for listener in listeners
        for uid, status in view.statuses.items()
        if uid != listener and status.heard_by.get(listener, timeout) >= timeout
    }


class LinkCheck:
    """Methods raise Unavailable if the list of heads cannot be read."""

    def __init__(self, self_uid: str, read_view: Callable[[], ClusterView], live: LiveConfig) -> None:
        self._self_uid = self_uid
        self._read_view = read_view
        self._live = live

    def list_broken(self) -> Links:
        """Return the links that are silent now. Those of an agent that has just started are among them."""
        return find_broken_links(self._read_view(), self._self_uid, self._live.config.heartbeat.timeout)

    async def decide[T](self, rule: Callable[[Links], T]) -> T:
        """Apply a rule to the broken links. If they change its result, first give the heads time to connect."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self._live.config.heartbeat.timeout):
                while rule(self.list_broken()) != rule(frozenset()):  # noqa: ASYNC110 - no event reports a link
                    await asyncio.sleep(_POLL_INTERVAL)
        return rule(self.list_broken())
