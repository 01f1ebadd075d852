"""Keeps a copy of this machine from acting as this head."""

import contextlib
from collections.abc import Callable

from agent.base.errors import Conflict, Unavailable
from agent.feature import Runtime
from agent.peers.clone_check import check_not_cloned
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity


class CloneGuard:
    """Checks at the start. A copy passes that check if its network comes up late, so it checks again before writes."""

    def __init__(
        self, runtime: Runtime, identity: Callable[[], HeadIdentity], members: Callable[[], ClusterMembers]
    ) -> None:
        self._runtime = runtime
        self._identity = identity
        self._members = members
        self._is_watching = False

    async def check(self) -> None:
        """Raise Conflict if another machine runs as this head."""
        runtime = self._runtime
        with contextlib.suppress(Unavailable):
            if own := self._members().heads.get(runtime.live.config.head.uid):
                await check_not_cloned(
                    self._runtime.disks,
                    self._identity(),
                    own,
                    runtime.run_id,
                    runtime.clock,
                    "Then the agent starts by itself",
                )

    def watch(self) -> None:
        """Check before each further write of this head's record."""
        self._is_watching = True

    async def check_write(self) -> None:
        """If another machine runs as this head, restart the agent and raise Unavailable."""
        if not self._is_watching:
            return
        try:
            await self.check()
        except Conflict as err:
            self._runtime.restart()
            raise Unavailable(err.message, code=err.code) from err
