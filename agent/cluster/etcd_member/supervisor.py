"""Runs this head's etcd member, and gives it up when this head leaves.

Each pass looks at the present state and does the next step. So a crash at any moment only interrupts a pass.

A pass derives the member's state from etcd's list of members, the peer URL in this head's record, the member's name
in `Membership`, its data, and how long it has been silent. The steps in capitals are those of `next_own_member_step`.

    state     condition                           step                                      next state
    absent    not listed, no current peer URL     OFFER: publish the URL, if etcd can run   offered
    offered   not listed, URL published           WAIT until the others add a member        added
    added     listed, but has never started       START_NEW: delete a former member's       running
                                                  data, save the name, start etcd
    running   listed, has data                    RUN: keep etcd up, with current settings  lost
    lost      listed, but unusable (see below)    RETIRE: withdraw the URL                  retired
    retired   lost, URL withdrawn                 WAIT until the others remove the member   removed, or running
                                                                                            if it recovers
    removed   not listed, but its name is saved   FORGET: stop etcd, clear the name         absent or offered

The others can remove a listed member in any state. Of these steps, only START_NEW deletes data.

A member is lost if it has no data, has been silent for `REPLACE_AFTER`, is silent and ahead of the quorum, or is a
learner that etcd lists as a voter. Silence does not count while the list is unreadable, or the start is refused.

These states of the head take precedence, in this order:

    shut out   another head confirms the eviction  stop etcd, end the pass
    no list    the list of members is unreadable   run the member if it has data, end the pass
    no record  this head is not among the heads    WAIT while its member is listed, then STOP
    leaving    `remove_own_member` was called      WAIT: that call withdraws the URL, and stops the removed member

`_run_member` keeps five fields from pass to pass: `_silence`, `_outdated_url`, `_refusal`, `_start_cooldown` and
`problem`. They are only in memory. After a restart of the agent, the next pass fills them, and the times count anew.
"""

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from pathlib import Path
from urllib.parse import urlsplit

import structlog
from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Unavailable
from agent.base.jobs.loops import Pause
from agent.base.text.advice import Message, Text, command, ctl
from agent.cluster.etcd_member.certificates import PeerTlsFiles
from agent.cluster.etcd_member.changer import MemberChanger
from agent.cluster.etcd_member.checks import MemberChecks
from agent.cluster.etcd_member.cross_signatures import CrossSignatures
from agent.cluster.etcd_member.eviction_check import EvictionCheck
from agent.cluster.etcd_member.interruptions import Interruptions
from agent.cluster.etcd_member.own_member import OwnMemberStep, next_own_member_step
from agent.cluster.etcd_member.pacing import QUICK_PASS_INTERVAL, Cooldown, PassPace, Silence
from agent.cluster.etcd_member.peer_answers import PeerAnswers
from agent.cluster.etcd_member.raft_log import is_raft_learner
from agent.cluster.etcd_member.settings import LocalMember, make_local_member, permanent_settings, render_settings
from agent.cluster.etcd_member.unit import EtcdUnit, prepare_in_thread
from agent.cluster.etcd_member.versions import MemberVersions
from agent.cluster.state.directories import Membership, MembershipDirectory
from agent.config import Config
from agent.config.system_files import ETCD_UNIT
from agent.heads.voters import wanted_voters
from agent.peers.head_registry import REMOVED_MESSAGE, HeadRegistry
from agent.peers.head_status import ClusterView
from agent.peers.pinned_ca_client import PinnedCaClient
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.endpoints import preferred_urls
from agent.records.etcd.messages import ListedMember, StatusResponse
from agent.records.etcd.store import EtcdStore
from agent.tls.cluster_members import Head
from agent.tls.identity import HeadIdentity, https_url

log = structlog.get_logger()

SEE_MEMBER_JOURNAL = Message(t"see `{command('journalctl', '-u', ETCD_UNIT, root=True)}`")
READY_TIMEOUT = 15.0
"""Seconds until a member must answer if there is a quorum."""
REPLACE_AFTER = 60.0
"""Seconds after which a member that does not answer is replaced, if the others have a quorum."""
LAST_STATUS_TIMEOUT = 10.0
"""Seconds for the last request before that. etcd answers none while it syncs its database, which takes two fsyncs."""
REFUSED_START_INTERVAL = 60.0
"""Seconds between two starts that the unit refuses. Each leaves lines in the journal."""
VERSION_INTERVAL = 60.0
"""Seconds between two reads of the cluster's version."""
_NO_DATA = Message(
    t"this head's etcd member has no data. The other heads replace it when etcd has a quorum: start the heads that "
    t"are down. Only if that is impossible, run on another head: "
    t"{ctl('database', 'recover', on='other', root=True)}"
)


class MemberSupervisor:
    """Supervises this head's member. `next_own_member_step` decides what to do."""

    def __init__(
        self,
        *,
        disks: Disks,
        config: Config,
        directory: MembershipDirectory,
        membership: Membership,
        client: EtcdClient,
        unit: EtcdUnit,
        peer_files: PeerTlsFiles,
        identity: Callable[[], HeadIdentity],
        registry: HeadRegistry,
        store: EtcdStore,
        peers: PinnedCaClient,
        clock: Clock,
    ) -> None:
        self._disks = disks
        self.wake_event = asyncio.Event()
        """Starts the next pass."""
        self.problem: Text | None = None
        """Why this head's member does not run although it should. The doctor reports it."""
        self._config = config
        self._uid = config.head.uid
        self._directory = directory
        self._membership = membership
        self._client = client
        self._unit = unit
        self._checks = MemberChecks(disks, client, unit)
        self._signatures = CrossSignatures(disks, self._uid, directory.path / "signatures.json", peer_files, peers)
        self._identity = identity
        self._registry = registry
        self._store = store
        self.answers = PeerAnswers(registry, self._signatures, peer_files)
        self.eviction = EvictionCheck(registry, store, self._signatures, clock)
        self._gives_up_member = False
        """The state `leaving`."""
        self._silence = Silence(clock)
        """How long the member has not answered. After READY_TIMEOUT it is reported, and after REPLACE_AFTER lost."""
        self._pace = PassPace(clock)
        self._outdated_url: str | None = None
        """The member's client URL while it works with former settings. Requests go there until its planned restart."""
        self._refusal: str | None = None
        """Why the unit has refused the last start. Meanwhile, the member's silence does not make it lost."""
        self._start_cooldown = Cooldown(clock, REFUSED_START_INTERVAL)
        """Delays the next start after a refusal."""
        self._version_cooldown = Cooldown(clock, VERSION_INTERVAL)
        self.cluster = MemberChanger(
            self._uid, client, lambda: self._client_url, self._signatures, registry, store, clock
        )
        registry.on_change(lambda _members: self._on_heads_changed())

    @property
    def peer_url(self) -> str | None:
        """The URL of this head's member for the other members. None without a member."""
        return self._possible_peer_url() if self._membership.member else None

    @property
    def data_directory(self) -> Path | None:
        """The data of this head's member. None without a member."""
        return self._directory.path / "etcd" / self._membership.member if self._membership.member else None

    async def read_versions(self) -> MemberVersions | None:
        """Return the versions of etcd on this head. None if its member does not answer."""
        status = await self.cluster.status(self._client_url)
        if status is None:
            return None
        return await self._checks.read_versions(self._membership.etcd_version, status)

    async def is_learner(self) -> bool:
        """Return whether the files of this head's member show that it has no vote. This needs no quorum."""
        data = self.data_directory
        with contextlib.suppress(ValueError):  # Only the founder's member is not named after its id, and it votes.
            return data is not None and bool(await self._disks.state.run(is_raft_learner, data, int(data.name, 16), 0))
        return False

    async def remove_own_member(self) -> None:
        """Ask the others to remove this head's etcd member, and wait for that. Raises Unavailable."""
        self._gives_up_member = True
        while True:
            await self._registry.set_peer_url(None)
            if self._find_own(await self.cluster.read_members()) is None:
                break
            if len(self._registry.members.heads) == 1:
                return  # All heads leave. The last one keeps its member until the others are gone.
            self.wake_event.set()
            await asyncio.sleep(QUICK_PASS_INTERVAL)
        await self._save_member_name("")
        await self._unit.shut_down()

    # --- The loop ---

    async def start(self) -> None:
        """Start this head's member if it has data. Does not wait for a quorum."""
        self._update_endpoints()
        with contextlib.suppress(Unavailable):
            await self._run_existing_member()

    async def reconcile(self, cluster_view: Callable[[], ClusterView], interruptions: Interruptions) -> Pause | None:
        """Run one pass. Returns a short pause while a change is in progress. Raises Unavailable."""
        is_well = self._store.has_quorum and not self._store.is_full and not self._registry.evidence
        if is_well and self._pace.is_resting:
            return None
        heads = self._registry.members.heads
        # Two heads without members need no signatures of each other.
        signers = heads.keys() if self._membership.member else {member.name for member in self.cluster.listed}
        has_revoked = await self._signatures.exchange(heads, signers)
        self._update_endpoints()
        listed = await self._read_members()
        have_members_changed = listed != self.cluster.listed
        self.cluster.listed = listed
        self._update_endpoints()
        if self._store.has_quorum:
            with contextlib.suppress(AgentError):  # If this lasts, each question about the members probes them.
                await self.cluster.progress.sample()
        own = self._find_own(listed)
        # A removed member panics if it is asked for its status before it has stopped (etcd-io/etcd#21966).
        status = await self.cluster.status(self._client_url) if own is not None else None
        await self._run_own_member(listed, own, heads.get(self._uid), status)
        if status is not None:
            await self._save_etcd_version(status)
        change = await self.cluster.next_change(listed, status, cluster_view)
        if have_members_changed or change not in (None, self.cluster.last_change):
            self._pace.note_change()
        if change is not None:
            await self.cluster.apply(change)
        must_interrupt = own is not None and (has_revoked or self._outdated_url is not None)
        if not must_interrupt:
            interruptions.end_wait()
        elif status is not None and has_revoked:
            await interruptions.close_revoked_connections(self._local_member(), self._signatures.signers)
        elif status is not None:
            await interruptions.run_in_turn("restart this head's etcd member", self._restart_member)
        is_complete = sum(not member.learner for member in listed) == wanted_voters(len(heads))
        has_work = change or self.problem or self._silence.has_begun or must_interrupt or self._store.is_full
        is_waiting = change is not None or own is None or must_interrupt or any(member.learner for member in listed)
        return self._pace.end_pass(may_rest=is_complete and not has_work, expects_change=is_waiting)

    def _on_heads_changed(self) -> None:
        self._pace.note_change()
        self._update_endpoints()
        self.wake_event.set()

    def _update_endpoints(self) -> None:
        try:
            heads = self._registry.members.heads
        except Unavailable:
            heads = {}
        if self.eviction.is_shut_out:  # The others would refuse every request.
            heads = {}
        self._client.endpoints.replace(preferred_urls(self._uid, self._client_url, heads, self.cluster.listed))

    async def _read_members(self) -> tuple[ListedMember, ...]:
        try:
            listed = await self.cluster.read_members()
        except Unavailable:
            await self._check_removed()
            try:
                await self._run_existing_member()
            finally:
                self._silence.end()  # No member answers without a quorum, so this one is not lost.
            raise
        await self._check_removed()
        if self.problem is _NO_DATA:
            self.problem = None
        return listed

    async def _check_removed(self) -> None:
        """Stop etcd and raise Unavailable if the other heads have removed this one."""
        await self.eviction.ask_if_in_doubt()
        if self.eviction.is_shut_out:
            await self._unit.stop()
            self._update_endpoints()
            raise Unavailable(REMOVED_MESSAGE, code="removed")

    # --- This head's member ---

    async def _run_own_member(
        self, listed: Sequence[ListedMember], own: ListedMember | None, head: Head | None, status: StatusResponse | None
    ) -> None:
        is_silent = False
        if self._silence.has_begun and status is None:
            if self._silence.exceeds(REPLACE_AFTER):
                # The request may have timed out because this agent was paused, or because the disk is slow.
                status = await self.cluster.status(self._client_url, LAST_STATUS_TIMEOUT) if own is not None else None
                is_silent = status is None
            elif self._store.has_quorum:
                is_silent = await self._checks.is_ahead(self._local_member(), listed)
        step = next_own_member_step(
            head,
            own,
            peer_url=self._possible_peer_url(),
            has_member_directory=bool(self._membership.member),
            has_data=own is not None and bool(own.name) and await self._has_data(),
            is_lost=is_silent or await self._checks.lacks_listed_vote(self._local_member, own, status),
            is_leaving=self._gives_up_member,
        )
        match step:
            case OwnMemberStep.WAIT:
                pass
            case OwnMemberStep.STOP:
                await self._unit.stop()
            case OwnMemberStep.FORGET:
                log.info("Database member removed", member=self._membership.member)
                await self._unit.stop()
                await self._save_member_name("")
            case OwnMemberStep.OFFER:
                if await self._can_run(listed):
                    await self._registry.set_peer_url(self._local_member().peer_url)
            case OwnMemberStep.START_NEW:
                assert own is not None
                await self._start_new_member(listed, own)
            case OwnMemberStep.RETIRE:
                file = str(self._local_member().data_directory)
                log.warning("Database member lost: it is replaced by a new one", file=file)
                await self._registry.set_peer_url(None)
            case OwnMemberStep.RUN:
                member = self._local_member()
                await self._run_member(member, status)
                if head is not None and head.peer_url != member.peer_url and not self._outdated_url:
                    await self._registry.set_peer_url(member.peer_url)

    async def _can_run(self, listed: Sequence[ListedMember]) -> bool:
        try:
            await self._unit.require_binary()
            member = self._local_member()
        except Unavailable as err:
            self.problem = Message(t"this head cannot run an etcd member: {err}")
            return False
        self.problem = await self._checks.new_member_problem(member, listed)
        return self.problem is None

    async def _start_new_member(self, listed: Sequence[ListedMember], own: ListedMember) -> None:
        name = f"{own.id:x}"
        if name != self._membership.member:
            await self._unit.stop()
            await self._disks.state.run(self._directory.remove_member_data)
            await self._save_member_name(name)
        peers = {member.name or f"{member.id:x}": member.peer_urls[0] for member in listed if member is not own}
        await self._unit.run(render_settings(self._local_member(), name, peers), fresh=True)
        try:
            await self._client.wait_until_ready(self._client_url or "", READY_TIMEOUT)
        except Unavailable as err:
            ports = f"{urlsplit(self._identity().url or '').port} and {self._config.etcd.peer_port}"
            self.problem = Message(
                t"{err}. All heads must reach each other at the ports {ports}. Check the firewalls, [heads] "
                t"network, and that this head's etcd is not older than all others"
            )
            raise Unavailable(self.problem, code=err.code) from err
        log.info("Database member started", member=name)
        self._update_endpoints()

    async def _run_existing_member(self) -> None:
        if bool(self._membership.member) and await self._has_data():
            await self._run_member(self._local_member(), await self.cluster.status(self._client_url))
        elif self._membership.member:
            self.problem = _NO_DATA

    async def _restart_member(self) -> None:
        member = self._local_member()
        await self._run_member(member, None, may_wait=False)
        await self._registry.set_peer_url(member.peer_url)

    async def _run_member(self, member: LocalMember, status: StatusResponse | None, *, may_wait: bool = True) -> None:
        """Keep a member with data running with the right configuration. It answers when there is a quorum."""
        present, wanted = await self._unit.read_settings(), render_settings(member, "")
        is_current = present is not None and permanent_settings(present) == permanent_settings(wanted)
        url = None if is_current else str(permanent_settings(present or "").get("advertise-client-urls", ""))
        outdated = await self.cluster.status(url) if may_wait else None
        self._outdated_url = url if outdated is not None and outdated.leader else None
        self._update_endpoints()
        if self._outdated_url:  # The quorum may need it, so its restart is planned work.
            self._silence.end()
            self.problem = None
            return
        if status is not None and is_current:
            self._silence.end()
            self._refusal = None
            self.problem = await self._checks.running_member_problem(member, self._membership.etcd_version, status)
            await self._unit.mark_initialized()
            return
        self._silence.begin()
        if problem := await self._checks.start_problem(member, self._membership.etcd_version):
            self.problem = problem
            self._silence.end()  # Its data are intact, so it is not lost.
            self._refusal = None
            await self._unit.stop()
            raise Unavailable(problem, code="member-down")
        if self._refusal is None or not self._start_cooldown.is_active:
            await self._unit.run(present if is_current and present else wanted)
            self._refusal = await self._checks.take_refusal(member)
            self._start_cooldown.start()
        if self._refusal is not None:
            self.problem = self._refusal
            self._silence.end()  # It is not lost, and a new member would start without the unit's check.
            raise Unavailable(self._refusal, code="member-down")
        is_late = self._silence.exceeds(READY_TIMEOUT)
        self.problem = (
            Message(t"this head's etcd member does not answer: {SEE_MEMBER_JOURNAL}")
            if is_late and self._store.has_quorum
            else None
        )

    async def _save_etcd_version(self, status: StatusResponse) -> None:
        """Save the cluster's version, for `MemberChecks`. During an upgrade it may change at any moment."""
        is_upgrading = not status.version.startswith(f"{self._membership.etcd_version}.")
        if not is_upgrading and self._version_cooldown.is_active:
            return
        self._version_cooldown.start()
        version = ".".join((await self._client.cluster_version(self._client_url or "")).split(".")[:2])
        if version[:1].isdigit() and version != self._membership.etcd_version:
            await self._save_membership(replace(self._membership, etcd_version=version))

    # --- Details ---

    def _local_member(self) -> LocalMember:
        """Describe this head's member. Only its data directory needs a saved name. Raises Unavailable."""
        directory = self._directory.path / "etcd" / self._membership.member
        return make_local_member(self._config, self._identity(), directory)

    @property
    def _client_url(self) -> str | None:
        """The URL of this head's member. None if it has none, or if this head has no address."""
        with contextlib.suppress(Unavailable):
            if self._membership.member and (address := self._identity().address):
                return self._outdated_url or https_url(address, self._config.etcd.client_port)
        return None

    def _possible_peer_url(self) -> str | None:
        with contextlib.suppress(Unavailable):
            return self._local_member().peer_url
        return None

    def _find_own(self, listed: Sequence[ListedMember]) -> ListedMember | None:
        peer_url = self._possible_peer_url()
        return next(
            (one for one in listed if one.name == self._uid or (not one.name and peer_url in one.peer_urls)), None
        )

    async def _save_member_name(self, member: str) -> None:
        if member != self._membership.member:
            await self._save_membership(replace(self._membership, member=member))
            self._silence.end()
            self._outdated_url = None
            self._update_endpoints()

    async def _has_data(self) -> bool:
        return await prepare_in_thread(self._disks, self._local_member().has_data)

    async def _save_membership(self, membership: Membership) -> None:
        await prepare_in_thread(self._disks, lambda: self._directory.write(membership))
        self._membership = membership
