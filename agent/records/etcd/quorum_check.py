"""Asks a quorum periodically whether the cache is up to date."""

import asyncio
from collections.abc import Callable, Iterable

import structlog

from agent.base.clock import Clock
from agent.base.errors import AgentError, Unavailable
from agent.base.jobs.loops import Loop, Loops, seconds_until_next
from agent.base.text.advice import Worded
from agent.records.cluster_records import CLUSTER_KINDS
from agent.records.etcd.cache import ALL_KINDS, Cache
from agent.records.etcd.cache_watcher import CacheWatcher
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.messages import Alarm, RangeResponse, range_request
from agent.records.etcd.tls import PROXY_PATH
from agent.records.record import Kind

log = structlog.get_logger()

INTERVAL, FORWARDED_INTERVAL = 1.0, 2.0
"""Seconds between two checks, and between two that the agent of another head must forward."""
RETRY_INTERVAL = 0.2
"""Seconds until the next check after a failed one."""
ELECTION_TIME = 4.0
"""Seconds that an election, or a leader with a slow disk, may take. A check is valid for its interval and this time."""
CONFIRM_TIMEOUT = 2.0
"""Seconds in which some member must answer a check."""
SLOW_CONFIRM_TIMEOUT = 3.5
"""The same while there is a quorum. A read waits for up to four fsyncs of the leader. It is less than ELECTION_TIME, so
that a check has failed, and gives the reason, when the quorum counts as lost."""
MAX_WATCH_LAG = 0.4
"""Seconds that the watch may be behind before it moves to another member."""
ALARM_INTERVAL = 30.0
"""Seconds between two reads of etcd's alarms."""


class QuorumCheck:
    """Knows since when the cache may be out of date. Calls `on_change` when the quorum is lost or back."""

    def __init__(
        self,
        client: EtcdClient,
        layout: KeyLayout,
        cache: Cache,
        watcher: CacheWatcher,
        clock: Clock,
        on_change: Callable[[frozenset[Kind]], None],
    ) -> None:
        self.alarms: tuple[Alarm, ...] = ()
        self.first_confirmation = asyncio.Event()
        self.failure: AgentError | None = None
        """Why the last check failed."""
        self.copy_confirmed_at: float | None = None
        """When the copy on disk was last up to date, in monotonic seconds. This may be before the agent started."""
        self._client = client
        self._layout = layout
        self._cache = cache
        self._watcher = watcher
        self._clock = clock
        self._on_change = on_change
        self._confirmed_at: float | None = None
        self._interval = INTERVAL
        self._is_behind = False
        self._unseen: dict[Kind, int] = {}
        """For each kind, the revision of this head's last commit, if the watch did not bring it in time."""
        self._reported_no_quorum = True
        self._next_alarm_check = 0.0

    @property
    def age(self) -> float | None:
        """Seconds since the cache was last known to be up to date. None if a recent check confirmed it."""
        now = self._clock.monotonic()
        last = self._confirmed_at if self._confirmed_at is not None else self.copy_confirmed_at
        if last is None:
            return INTERVAL + ELECTION_TIME
        age = max(0.0, now - last)
        is_recent = self._confirmed_at is not None and age <= self._interval + ELECTION_TIME
        return None if is_recent and not self._is_behind else age

    @property
    def lacks_quorum(self) -> bool:
        """No recent check succeeded."""
        return self.age is not None

    async def confirm(self) -> None:
        """Wait until the cache has all commits from before this call. Raises Unavailable."""
        asked_at, known = self._clock.monotonic(), self._cache.revision
        unseen = self._unseen.copy()
        begin, end = self._layout.commits_range
        newest_commit = range_request(begin, end, limit=1, sort_order="DESCEND", sort_target="MOD", keys_only=True)
        found = await self._client.call("kv/range", newest_commit, RangeResponse, deadline=self._timeout)
        # The site may have restored its etcd from a snapshot. A paused agent sees no outage, only a gap in its checks.
        was_paused = self.lacks_quorum and not self._reported_no_quorum and not self._is_behind
        if found.header.revision < known or was_paused:
            self._is_behind = True
            self._watcher.reload()
        await self.wait_for_revision(max((kv.mod_revision for kv in found.kvs), default=1))
        if self._reported_no_quorum and not self._watcher.can_resume:  # The cache may have another history.
            raise Unavailable("the quorum is back, and this head is still reading the records", code="no-quorum")
        self._confirmed_at = max(asked_at, self._confirmed_at or 0.0)
        self._unseen = dict(self._unseen.items() - unseen.items())  # A restored etcd may never reach their revisions.
        self._is_behind = False

    def check_own_commits(self, kinds: Iterable[Kind]) -> None:
        """Raise Unavailable if the cache lacks a change of these kinds that this head has acknowledged."""
        if any(self._unseen.get(kind, 0) > self._cache.revision for kind in kinds):
            raise Unavailable(
                "this head has not yet received its last change from the database. Try again", code="behind"
            )

    def count_commit(self, began_at: float) -> None:
        """Take a commit that has reached the cache as a successful check. Only `confirm` ends a reported outage."""
        if not self._reported_no_quorum and not self._is_behind:
            self._confirmed_at = max(began_at, self._confirmed_at or 0.0)

    async def wait_for_commit(self, revision: int, kinds: Iterable[Kind]) -> None:
        """Wait for a change that etcd has made. If the watch does not bring it, the cache is out of date at once."""
        try:
            await self.wait_for_revision(revision)
        except AgentError:
            self._is_behind = True
            # A head needs the cluster's own records to reach a quorum, and never receives its own removal.
            self._unseen |= {kind: revision for kind in kinds if kind not in CLUSTER_KINDS}

    async def wait_for_revision(self, revision: int) -> None:
        """Wait until the cache has reached `revision`. Moves the watch away from a member that does not send it."""
        ends = self._clock.monotonic() + self._timeout
        while self._cache.revision < revision:
            try:
                async with asyncio.timeout(MAX_WATCH_LAG):
                    await self._cache.wait_for_revision(revision)
            except TimeoutError:
                if self._clock.monotonic() >= ends:
                    raise Unavailable("the database's changes do not reach this head: its watch is behind") from None
                self._watcher.switch_if_silent(MAX_WATCH_LAG)
        # Not before the wait: with a slow leader the best member changes so often that no watch would catch up.
        endpoints = self._client.endpoints
        if self._watcher.watched_url not in (None, endpoints.best) and endpoints.is_healthy(endpoints.best):
            self._watcher.switch_member()

    async def run(self, loops: Loops) -> None:
        """Check for ever."""
        loop = loops.add("etcd", INTERVAL)
        try:
            async with asyncio.TaskGroup() as checks:
                while True:
                    # A check counts from its start. Two slow ones in a row would leave a gap, so they overlap.
                    check = checks.create_task(self._check(loop))
                    await asyncio.wait([check], timeout=None if self.lacks_quorum else INTERVAL)
                    if check.done():
                        # Full seconds: the heartbeats are sent then too, so the agent wakes up less often.
                        rest = seconds_until_next(self._clock.now().timestamp(), self._interval)
                        await asyncio.sleep(RETRY_INTERVAL if self.failure else rest)
        finally:
            loops.all.remove(loop)

    async def _check(self, loop: Loop) -> None:
        failure = None
        try:
            await self.confirm()
            self._interval = FORWARDED_INTERVAL if self._client.endpoints.best.endswith(PROXY_PATH) else INTERVAL
            if self._clock.monotonic() >= self._next_alarm_check:
                await self.check_alarms()
        except AgentError as err:
            failure = err
        self.failure = failure
        self._report_quorum_change()
        if not self.lacks_quorum:
            self.first_confirmation.set()
        loop.record_run(self._clock.monotonic(), failure)

    @property
    def _timeout(self) -> float:
        return CONFIRM_TIMEOUT if self.lacks_quorum else SLOW_CONFIRM_TIMEOUT

    async def check_alarms(self) -> None:
        """Read etcd's alarms. Raises Unavailable."""
        self._next_alarm_check = self._clock.monotonic() + ALARM_INTERVAL
        self.alarms = await self._client.alarms()

    def check_alarms_soon(self) -> None:
        """Read the alarms in the next check."""
        self._next_alarm_check = 0.0

    def _report_quorum_change(self) -> None:
        if self.lacks_quorum == self._reported_no_quorum:
            return
        self._reported_no_quorum = self.lacks_quorum
        if self._reported_no_quorum:
            effect = "reads return the last known records, marked as stale; changes are refused"
            reason = Worded(self.failure.message) if self.failure else None
            log.warning("Database has no quorum", reason=reason, effect=effect)
            self._watcher.require_snapshot()  # The database may return from a snapshot.
        else:
            log.info("Database confirmed by a quorum", revision=self._cache.store_revision)
        self._on_change(ALL_KINDS)
