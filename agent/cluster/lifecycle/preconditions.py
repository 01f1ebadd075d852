"""The conditions under which this head may form or join a cluster, leave it, or continue alone."""

from msgspec import Struct

from agent.base.errors import Conflict, Unavailable
from agent.base.text.advice import Message, ctl, head
from agent.cluster.join.protocol import ClusterInfo, JoinResponse
from agent.cluster.join.refusals import explain_joined, explain_reinstalled, explain_restored, find_reinstalled_head
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.cluster.state.directories import Membership
from agent.heads.voters import removal_refusal
from agent.peers.head_registry import NO_RECORD_ADVICE, HeadRegistry
from agent.peers.membership_state import Evidence, MembershipState
from agent.records.record import OBJECT_KINDS, Kind
from agent.records.record_store import SQLITE, RecordStore


class MembershipChecks(Struct, frozen=True):
    """No method changes anything. `site_etcd`: the configuration names an etcd that the site runs."""

    current: Membership
    store: RecordStore
    database: DatabaseManager
    registry: HeadRegistry
    site_etcd: bool

    def is_member(self, info: ClusterInfo, cluster: JoinResponse) -> bool:
        """Return whether this head already is a working member of that cluster."""
        return self._belongs_to(info, cluster) and self.store.has_quorum and not self._has_gone_back(cluster)

    def _belongs_to(self, info: ClusterInfo, cluster: JoinResponse) -> bool:
        """Return whether this head uses the database of that cluster, and is listed there with its present keys."""
        members, own = self.registry.members, self.registry.own_head
        record = cluster.heads.get(members.self_uid)
        if record is None or own is None or self.current.engine == SQLITE or info.cluster != members.cluster:
            return False
        return record.get("key_sha256") == own.key_sha256 and (own.ca_pem or "").strip() in (record.get("ca_pem") or "")

    def _has_gone_back(self, cluster: JoinResponse) -> bool:
        """Return whether this head has an etcd for itself, although that cluster has others too: after a snapshot."""
        is_single = self.current.engine != SQLITE and self.store.has_quorum and not self.other_heads()
        return is_single and self.registry.self_uid in cluster.heads

    def has_own_objects(self, info: ClusterInfo) -> bool:
        """Return whether this head belongs to that cluster, but has kept its objects in a database of its own."""
        return self.current.engine == SQLITE and info.cluster == self.registry.members.cluster

    async def check_own_record(self) -> None:
        """Raise Unavailable if this head has no record. In a cluster, such a head counts as removed."""
        if await self.store.get(Kind.HEAD, self.registry.self_uid) is None:
            reason = Message(t"cannot form a cluster: this head has no record: {NO_RECORD_ADVICE}")
            raise Unavailable(reason, code="no-record")

    async def check_join(self, info: ClusterInfo, cluster: JoinResponse, evidence: Evidence, *, force: bool) -> None:
        """Raise Conflict if this head must not join. `evidence` is the answer of the head at the URL."""
        if cluster.site_etcd != self.site_etcd:
            which = "the cluster" if cluster.site_etcd else "this head"
            raise Conflict(
                f"cannot join: only {which} uses an etcd that the site runs. Set the same [etcd] endpoints on all "
                "heads, and restart the agent",
                code="other-etcd",
            )
        count = await self.count_objects()
        has_same_history = (
            info.cluster == self.registry.members.cluster
            and evidence is not Evidence.NEVER_JOINED
            and not self._has_gone_back(cluster)
        )
        if self.current.engine != SQLITE and self.registry.state is not MembershipState.REMOVED:
            self._check_not_reinstalled(info, cluster, count, force=force)
            if self.other_heads() and not self._may_abandon_member(info, cluster, evidence, force=force):
                has_quorum = self.store.has_quorum
                reason = explain_joined(self.other_heads(), is_same_cluster=has_same_history, has_quorum=has_quorum)
                raise Conflict(reason, code="joined-elsewhere")
        if count and not has_same_history and not force:
            if evidence is Evidence.NEVER_JOINED:
                raise Conflict(explain_restored(info.uid, count), code="has-objects")
            raise Conflict(_explain_own_objects(count), code="has-objects")

    def _check_not_reinstalled(self, info: ClusterInfo, cluster: JoinResponse, objects: int, *, force: bool) -> None:
        has_quorum = self.store.has_quorum
        reinstalled = find_reinstalled_head(self.registry.members, info, cluster)
        # Also with `force`, which a playbook may always pass: this head may have the last copy of the records.
        if reinstalled and (objects or has_quorum or not force):
            raise Conflict(explain_reinstalled(reinstalled, has_quorum=has_quorum), code="joined-elsewhere")

    def _may_abandon_member(self, info: ClusterInfo, cluster: JoinResponse, evidence: Evidence, *, force: bool) -> bool:
        """A join discards this head's etcd member, which its own cluster may need to get the quorum back."""
        if self.store.has_quorum:
            return False
        if self._belongs_to(info, cluster):
            # If all its partners were replaced while it was off, this head cannot find its cluster by itself.
            return evidence is Evidence.CONFIRMED and cluster.heads.keys().isdisjoint(self.other_heads())
        return force or evidence in (Evidence.REMOVED, Evidence.NEVER_JOINED) or self.is_left_behind()

    def is_left_behind(self) -> bool:
        """Return whether every other head that this one knows has answered from another cluster."""
        return all(self.registry.evidence.get(uid) is Evidence.OTHER_CLUSTER for uid in self.other_heads())

    async def check_leave(self) -> None:
        """Raise Conflict if the others would lose their quorum, and Unavailable if nothing can be written."""
        if not self.store.has_quorum:
            raise Unavailable(
                Message(
                    t"cannot leave: the database has no quorum. Start the other heads. If they will not return, "
                    t"run: {ctl('database', 'recover', root=True)}"
                ),
                code="no-quorum",
            )
        if self.store.problem:
            raise Unavailable(Message(t"cannot leave: {self.store.problem}"))
        departed = [uid for uid in self.other_heads() if self.registry.evidence.get(uid) is Evidence.OTHER_CLUSTER]
        if why := removal_refusal(await self.database.members(probe=True), self.registry.self_uid):
            if departed:
                evict = ctl("heads", "evict", departed[0])
                why = Message(t"{why}. {head(departed[0], 'Head ')} now belongs to another cluster. First run: {evict}")
            raise Conflict(Message(t"cannot leave: {why}"), code="quorum")

    def check_recovery(self) -> None:
        """Raise Conflict unless the etcd of the heads has lost its quorum."""
        if self.current.engine == SQLITE:
            raise Conflict(
                Message(
                    t"cannot recover: this head is alone, and its database needs no quorum. If the database is "
                    t"damaged, use `database restore`. To list the backups: {ctl('database', 'backups')}"
                ),
                code="not-etcd",
            )
        if self.site_etcd:
            raise Conflict(
                "cannot recover: the site runs the etcd ([etcd] endpoints). Recover it as its manual says",
                code="adopted",
            )
        if self.store.has_quorum:
            raise Conflict(
                Message(
                    t"cannot recover: the database has its quorum. To remove lost heads, run: "
                    t"{ctl('heads', 'evict', '--down')}"
                ),
                code="has-quorum",
            )

    def other_heads(self) -> list[str]:
        """Return the other heads that have an agent. A head that was registered by hand has none."""
        heads = self.registry.members.heads
        return sorted(uid for uid, head in heads.items() if uid != self.registry.self_uid and head.version)

    async def count_objects(self) -> int:
        """Return the number of images, boot configurations and repositories."""
        return sum([len(await self.store.list_records(kind)) for kind in OBJECT_KINDS])


def _explain_own_objects(count: int) -> Message:
    """Return the refusal of a join by a head with so many objects, with the commands that keep them.

    The backup of a join cannot bring them back: its restore would replace the objects of the cluster.
    """
    file = "own-objects.json"
    save = ctl("database", "save", file, root=True)
    compare = ctl("database", "load", "--dry-run", file, root=True)
    load = ctl("database", "load", file, root=True)
    return Message(
        t"cannot join: this head has {count} images, boot configurations or repositories, and those of the cluster "
        t"would replace them. To allow that, add --force. A backup is written first. To keep both, run `{save}` "
        t"before the join. After it, see what `{compare}` would add and change in the cluster. If that is right, "
        t"run `{load}`"
    )
