"""Each head needs its own store: it cannot see what the menus, or the objects of another cluster, need."""

import socket
from collections.abc import Callable

from agent.base.errors import Unavailable
from agent.base.host.names import SERVICE_UNIT
from agent.base.text.advice import Message, systemctl
from agent.base.text.formatting import join_some
from agent.config import LiveConfig
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import THIS_HEAD, warning
from agent.files.blockers import Blocker
from agent.files.file_store import FileStore
from agent.tls.cluster_members import ClusterMembers

CHECK = "shared store"
_REMEDY = Message(
    t"give each head its own directory as [files] root, and run `{systemctl('restart', SERVICE_UNIT)}` where you "
    t"have changed it. A head counts for an hour after it has left the store"
)


def identify_head(live: LiveConfig) -> tuple[str, str]:
    """Return the uid and the name for this head's marker."""
    return live.config.head.uid, live.mode.host_name or socket.gethostname()


class SharedStore:
    """Goes by the markers that the heads leave in the trash."""

    def __init__(self, store: FileStore, members: Callable[[], ClusterMembers], live: LiveConfig) -> None:
        self._store = store
        self._members = members
        self._live = live

    async def list_blockers(self) -> list[Blocker]:
        """Return a blocker for each head that uses the store, and is not in this cluster. Raises Unavailable."""
        others = await self._store.find_other_heads(*identify_head(self._live))
        root = str(self._live.config.files.root)
        names = [name for uid, name in others.items() if uid not in self._members().heads]
        return [Blocker(root, f"is shared with head {name}, which is not in this cluster", _REMEDY) for name in names]

    async def examine(self) -> DoctorCheckResult:
        """Report the other heads that use the store."""
        try:
            others = await self._store.find_other_heads(*identify_head(self._live))
            members = self._members().heads if others else {}
        except Unavailable:  # That has its own finding.
            return DoctorCheckResult([], is_complete=False)
        if not others:
            return DoctorCheckResult([])
        effect = "A cleanup on one head may remove files that only the menus of another name"
        if outsiders := [name for uid, name in others.items() if uid not in members]:
            effect = f"A cleanup is refused, because this cluster does not include {join_some(outsiders)}"
        heads = join_some([f"head {name}" for name in others.values()])
        detail = Message(t"the store {self._live.config.files.root} is shared with {heads}. {effect}")
        return DoctorCheckResult([warning(CHECK, THIS_HEAD, detail, _REMEDY, cause="store-shared", items=others)])
