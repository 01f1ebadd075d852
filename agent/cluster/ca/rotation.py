"""Gives this head a new CA, while the other heads keep the database writable.

1. The head takes its turn to interrupt its etcd member, and gives up the lead (`etcd_member.interruptions`).
2. The head's record gets the new CA beside the old one. This commit decides the rotation.
3. The agent switches the files and restarts. Its etcd member restarts too, because etcd reads its CA only then.
4. When the member is back, the record loses the old CA. Only then may the next head begin.
5. The other heads end the connections that their members accepted with the old CA, each in its turn.

`reconcile` continues after a crash at any step.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence

import structlog
from cryptography import x509

from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Conflict, Unavailable
from agent.base.jobs.exclusion import Claim
from agent.base.jobs.loops import Pause
from agent.base.text.advice import Message, ctl
from agent.cluster.etcd_member.interruptions import Interruptions
from agent.cluster.etcd_member.vote_keeper import VoteKeeper
from agent.cluster.lifecycle.database_manager import DatabaseManager
from agent.cluster.lifecycle.step_log import StepLog
from agent.cluster.state.ca_files import CaFiles
from agent.cluster.wire import SHOW_PEER_URL, CaState, RotationResult, Step
from agent.database.backups import BackupManager
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.voters import wanted_voters
from agent.peers import audit_log
from agent.peers.head_record import HEADS
from agent.peers.head_registry import HeadRegistry
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.records.record import Kind, Record
from agent.records.record_collection import build_put, retry_on_stale_revision
from agent.tls.ca_certificates import is_rotating, parse_cas, prepend_cas, remove_cas
from agent.tls.cluster_members import Head
from agent.tls.peer_certificate import fingerprint

log = structlog.get_logger()

PEER_TIMEOUT = 5.0
"""Seconds that another head has to answer."""
RETRY_DELAY = 1.0
"""Seconds between two checks whether this head's member is back, or whether it has the turn."""
TURN_TIMEOUT = 30.0
"""Seconds that a rotation waits for the heads that close connections after the previous one."""
_LAST_STEP = "drop the former CA"
_WORK = "rotate the CA"
_RUNNING = "this head's last rotation of its CA is still running"


class CaRotation:
    """`restart` restarts the agent. A rotation excludes changes of the membership through `backups`."""

    def __init__(
        self,
        disks: Disks,
        database: DatabaseManager,
        registry: HeadRegistry,
        peers: PinnedCaClient,
        backups: BackupManager,
        restart: Callable[[], None],
        vote: VoteKeeper | None,
        interruptions: Interruptions | None,
    ) -> None:
        self._disks = disks
        self._peers = peers
        self._database = database
        self._registry = registry
        self._uid = registry.self_uid
        self._files = CaFiles(database.config.state.directory, self._uid)
        self._backups = backups
        self._restart = restart
        self._vote = vote
        self._interruptions = interruptions
        self._steps = StepLog()
        self._is_rotating = False
        """True from the start of a rotation until it fails, or until the agent restarts."""
        self.changed = asyncio.Event()
        """Set when `reconcile` may have work."""
        self._registry.on_change(lambda _members: self.changed.set())

    async def state(self) -> CaState:
        """Return the CAs."""
        (issuing,) = _hashes(self._database.identity().ca_pem)
        following = await self._decided_next()
        former = await self._disks.state.attempt("read the CA", self._files.read_former)
        has_member = self._database.etcd is not None and self._database.etcd.peer_url is not None
        return CaState(
            issuing,
            next(iter(_hashes(following)), None),
            next(iter(_hashes(former)), None),
            {uid: _hashes(head.ca_pem) for uid, head in self._registry.members.heads.items()},
            [issuing] if has_member else None,
        )

    async def progress(self) -> list[Step] | None:
        """Return the steps of the rotation in progress."""
        if self._is_rotating:
            return self._steps.all
        return [Step(_LAST_STEP)] if await self._disks.state.attempt("read the CA", self._files.read_former) else None

    async def rotate(self) -> RotationResult:
        """Change to a new CA. It continues if the client disconnects. Raises Conflict or Unavailable."""
        return await asyncio.shield(self._rotate())

    async def reconcile(self) -> Pause | None:
        """Continue a rotation after a restart, or after a commit without an answer. Raises Unavailable."""
        if self._is_rotating:
            return None
        if await self._decided_next():
            try:
                async with self._backups.exclusive(_WORK, _RUNNING) as claim:
                    await self._switch(claim)
            except Conflict:
                return Pause(RETRY_DELAY)
        elif former := await self._disks.state.attempt("read the CA", self._files.read_former):
            if self._is_rotating:  # A rotation has overtaken the reads, and its restart is still to come.
                return None
            if self._database.records.problem is None and await self._is_member_back():
                await retry_on_stale_revision(lambda: self._write_cas(remove=parse_cas(former)))
                await self._disks.state.run(self._files.forget_former)
            else:
                return Pause(RETRY_DELAY)
        return None

    async def _rotate(self) -> RotationResult:
        async with self._backups.exclusive(_WORK, _RUNNING) as claim:
            if await self.progress() is not None:  # Its last step comes after the restart.
                raise Conflict(f"cannot {_WORK}: {_RUNNING}", code="busy")
            self._is_rotating = True
            steps = self._steps
            has_left = False
            try:
                async with contextlib.AsyncExitStack() as turn:
                    with steps.record("look at the cluster"):
                        await self._take_turn(turn)
                        new = await self._disks.state.run(self._files.make_next)
                    if self._database.etcd is not None and len(await self._database.members()) == 2:
                        with steps.record("let the other head hold the database alone"):
                            has_left = True
                            await self._give_up_member()
                    with steps.record("publish the new CA"):
                        await retry_on_stale_revision(lambda: self._write_cas(add=parse_cas(new)))
                with steps.record("use the new CA"):
                    await self._switch(claim)
            except AgentError as err:
                err.data = {"steps": steps.all}
                self._is_rotating = False
                self._steps = StepLog()
                if has_left:
                    claim.keep()
                    self._restart()  # Then the head takes a member again.
                raise
        return RotationResult(_hashes(new)[0], [self._uid], [step.step for step in steps.all])

    async def _take_turn(self, stack: contextlib.AsyncExitStack) -> None:
        """Raises Conflict or Unavailable. Waits for a member that another head restarts, but not for a head."""
        ends = self._database.clock.monotonic() + TURN_TIMEOUT
        while True:
            await self._check_cluster()
            if self._interruptions is None:
                return
            try:
                await self._check_members()
                return await stack.enter_async_context(self._interruptions.turn(_WORK))
            except Conflict, Unavailable:
                if self._database.clock.monotonic() >= ends:
                    raise
            await asyncio.sleep(RETRY_DELAY)

    async def _switch(self, claim: Claim) -> None:
        former = self._database.identity().ca_pem
        await self._disks.state.run(self._files.switch, former)
        self._is_rotating = True  # `reconcile` must not drop the former CA before the restart.
        claim.keep()
        log.warning("Head CA rotated", former=_hashes(former)[0], audit=1)
        self._restart()

    async def _decided_next(self) -> str | None:
        """Return the next CA if this head's record has it."""
        following = await self._disks.state.attempt("read the CA", self._files.read_next)
        own = self._registry.members.heads.get(self._uid) if following else None
        return following if following and own and following in (own.ca_pem or "") else None

    async def _check_cluster(self) -> None:
        """Raise unless the cluster can do without this head for a moment, and all heads can follow."""
        if problem := self._registry.problem or self._database.records.problem:
            raise Unavailable(Message(t"cannot rotate the CA: {problem}"))
        if await self._disks.state.attempt("read the membership", self._database.memberships.pending) is not None:
            raise Conflict("cannot rotate the CA: this head is joining or leaving a cluster", code="busy")
        others = self._other_heads()
        self._check_no_other_rotation(await self._database.records.list_records(Kind.HEAD))
        if others and self._database.etcd_client is None:
            raise Conflict(
                Message(
                    t"cannot rotate the CA: the other heads do not share this head's database, so they would not "
                    t"learn of it. To see the steps, run: {ctl('doctor')}"
                ),
                code="not-a-cluster",
            )
        if self._database.etcd is None:
            return
        answers = await asyncio.gather(*(self._signs(uid, head) for uid, head in others.items()))
        self._refuse_for({uid for uid, signs in zip(others, answers, strict=True) if not signs})

    async def _check_members(self) -> None:
        members = await self._database.members()
        self._refuse_for({one.head_uid for one in members if not self._is_ready(one, members)})

    def _is_ready(self, member: EtcdMemberStatus, members: Sequence[EtcdMemberStatus]) -> bool:
        """The member of a surplus head never gets a vote."""
        has_all_voters = sum(one.is_voter for one in members) >= wanted_voters(1 + len(self._other_heads()))
        return bool(member.healthy) and (member.is_voter or has_all_voters)

    def _refuse_for(self, failing: set[str]) -> None:
        if failing:
            others = self._other_heads()
            names = ", ".join(sorted(others[uid].description or uid if uid in others else uid for uid in failing))
            raise Unavailable(
                Message(
                    t"cannot rotate the CA: {names} is down, not upgraded, or its etcd member is not ready. Try "
                    t"again when all heads are healthy: {ctl('status')}"
                ),
                code="unreachable",
            )

    async def _signs(self, uid: str, head: Head) -> bool:
        """Return whether another head signs CAs. Without that, its member would refuse this head's."""
        path = SHOW_PEER_URL.query(uid=self._uid).path
        try:
            answer = await self._peers.request(
                head.url or "", head.ca_pem or "", None, "GET", path, head=uid, timeout=PEER_TIMEOUT
            )
        except AgentError:
            return False
        return isinstance(answer.data, dict) and bool(answer.data.get("signature"))

    def _check_no_other_rotation(self, heads: Sequence[Record]) -> None:
        for head in heads:
            if head.uid != self._uid and head.body.get("version") and is_rotating(head.body.get("ca_pem") or ""):
                name = head.body.get("description") or head.uid
                raise Conflict(f"cannot rotate the CA: {name} is rotating its own. Try again in a minute", code="busy")

    async def _give_up_member(self) -> None:
        """With two members, the restart of one would end the quorum."""
        assert self._vote is not None
        await self._vote.prepare_shutdown()
        if any(member.head_uid == self._uid for member in await self._database.members()):
            raise Unavailable("cannot rotate the CA: the other head has not taken over the database. Try again")

    async def _is_member_back(self) -> bool:
        """One of two heads has removed its etcd member, and must have a new one."""
        if self._database.etcd is None:
            return True
        with contextlib.suppress(Unavailable):
            members = await self._database.members(probe=True)
            is_complete = len(members) >= min(2, 1 + len(self._other_heads()))
            return is_complete and all(self._is_ready(one, members) for one in members if one.head_uid == self._uid)
        return False

    def _other_heads(self) -> dict[str, Head]:
        """A head that was registered by hand has no agent of this cluster."""
        return {uid: head for uid, head in self._registry.members.heads.items() if uid != self._uid and head.version}

    async def _write_cas(
        self, *, add: Sequence[x509.Certificate] = (), remove: Sequence[x509.Certificate] = ()
    ) -> None:
        """Change the CAs in this head's record. A CA is added only while no other head adds one."""
        heads = await self._database.records.list_records(Kind.HEAD)
        own = next((head for head in heads if head.uid == self._uid), None)
        if own is None:
            raise Unavailable("cannot rotate the CA: this head has no record")
        before = own.body.get("ca_pem") or ""
        after = prepend_cas(remove_cas(before, remove), add)
        current = self._database.identity().ca_pem
        if current not in after:  # The registry looks for this exact text.
            after = prepend_cas(after, parse_cas(current))
        body = {**own.body, "ca_pem": after}
        others = []
        if any(ca not in parse_cas(before) for ca in add):
            self._check_no_other_rotation(heads)
            others = [build_put(HEADS, one.uid, one.body, one.revision) for one in heads if one.body.get("version")]
        puts = {put.uid: put for put in (*others, build_put(HEADS, own.uid, body, own.revision))}
        revision = await self._database.records.commit(*puts.values())
        audit_log.log_changed(own, Record(Kind.HEAD, own.uid, revision, body))
        await self._registry.load()


def _hashes(ca_pem: str | None) -> list[str]:
    return [fingerprint(ca) for ca in parse_cas(ca_pem or "")]
