"""The doctor's checks that ask the other heads."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Mapping, Sequence
from datetime import datetime

from msgspec import Struct
from msgspec.structs import replace

from agent.app.cluster_services import ClusterServices
from agent.base.dns import start_lookup
from agent.base.environment import Clock
from agent.base.errors import AgentError, Unavailable
from agent.config import LiveConfig
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import Finding, Level
from agent.doctor.report import HeadLine
from agent.heads import findings as head_findings
from agent.heads.findings import HeadFacts
from agent.heads.split_clusters import find_split_heads
from agent.heartbeat.message import PROTOCOL
from agent.peers.head_status import HeadState, HeadStatus
from agent.peers.messages import PeerResponse
from agent.tls.cluster_members import Head

PEER_TIMEOUT = 1.5
"""Seconds. A whole check has 2 s."""


class PeerChecks(Struct, frozen=True):
    """One public method for each check."""

    live: LiveConfig
    clock: Clock
    cluster: ClusterServices

    async def check_split(self) -> DoctorCheckResult:
        """Check whether the cluster has split after a recovery."""
        cluster = self.cluster
        if cluster.head_service.problem or cluster.database.store.problem:  # Other findings have the reason.
            return DoctorCheckResult([], is_complete=False)
        down = [head["uid"] for head in cluster.head_service.list_down()]
        departed, returned = await find_split_heads(
            cluster.database.store, cluster.pinned_ca_client, cluster.registry.members, down, self.clock.now()
        )
        return DoctorCheckResult(head_findings.check_split(departed, returned))

    async def check_names(self) -> DoctorCheckResult:
        """Check whether the host names in the URLs of the other heads resolve."""
        try:
            members = self.cluster.registry.members
        except Unavailable:
            return DoctorCheckResult([], is_complete=False)  # The finding about the database has the reason.
        addresses = members.addresses_by_host
        results = await asyncio.gather(*map(_resolves, addresses))
        unresolved = {name: addresses[name] for name, resolves in zip(addresses, results, strict=True) if not resolves}
        return DoctorCheckResult(head_findings.check_names(unresolved))

    async def check_heads(self) -> DoctorCheckResult:
        """Check the states, heartbeats, versions, clocks and certificates of the heads."""
        heads, view = self.cluster.registry.members.heads, self.cluster.head_service.cluster_view()
        self_uid, timeout = self.live.config.head.uid, self.live.config.heartbeat.timeout
        states = {uid: status.state for uid, status in view.statuses.items()}
        urls = {
            uid: head.url
            for uid, head in heads.items()
            if head.url and uid != self_uid and states.get(uid) is not HeadState.MAINTENANCE
        }
        asked = [uid for uid in urls if states.get(uid) is not HeadState.DOWN]
        clock_offsets, errors = await self._query_heads(urls, asked)
        facts = [
            replace(
                self._head_facts(uid, head, view.statuses.get(uid, HeadStatus(HeadState.UNKNOWN))),
                request_error=errors.get(uid),
                answers=uid in clock_offsets,
            )
            for uid, head in heads.items()
        ]
        lines = tuple(
            HeadLine(
                head.uid,
                head.description,
                head.state,
                sum(age < timeout for age in head.heard_by.values()),
                len(heads) - 1,
                head.version,
            )
            for head in facts
        )
        fields = {"heads": lines, "standing": view.quorum_state, "verdict": view.source}
        if self.cluster.head_service.problem:  # This head was removed. Another finding says so.
            return DoctorCheckResult([], fields)
        certificates = [
            head_findings.check_certificate(uid, expires, self.clock.now())
            for uid, expires in self.cluster.peers.certificate_ends().items()
            if uid in asked and uid not in errors  # Other certificates may have been renewed since.
        ]
        findings = [
            *head_findings.check_head_states(self_uid, facts, view.quorum_state, self.cluster.firewall.todo),
            *head_findings.check_heartbeats(self_uid, facts, timeout, PROTOCOL),
            *head_findings.check_versions(self_uid, facts, PROTOCOL),
            *head_findings.check_signing_keys(self_uid, {uid: head.ssh_public for uid, head in heads.items()}),
            *head_findings.check_clocks(self_uid, clock_offsets),
            *(finding for finding in certificates if finding.level is not Level.OK),
        ]
        return DoctorCheckResult(findings, fields)

    async def find_wrong_clock(self) -> Finding | None:
        """Return the finding for the first silent head with a very different clock. Raises Unavailable."""
        members, detector = self.cluster.registry.members, self.cluster.detector
        for uid, head in members.heads.items():
            if head.url and uid in detector.peers and not detector.is_heard(detector.peers[uid]):
                offsets, _ = await self._query_heads({uid: head.url}, ())
                (finding,) = head_findings.check_clocks(members.self_uid, offsets)
                if finding.level is Level.FAILED:
                    return finding
        return None

    def _head_facts(self, uid: str, head: Head, status: HeadStatus) -> HeadFacts:
        heartbeat, since = self.cluster.detector.last_heartbeat(uid), status.since
        return HeadFacts(
            uid,
            head.description,
            status.state,
            status.heard_by,
            version=(heartbeat.version if heartbeat else None) or head.version,
            protocol=heartbeat.protocol if heartbeat else None,
            has_agent=bool(head.url),
            seconds_in_state=(self.clock.now() - datetime.fromisoformat(since)).total_seconds() if since else None,
        )

    async def _query_heads(self, urls: Mapping[str, str], up: Sequence[str]) -> tuple[dict[str, float], dict[str, str]]:
        """Return the offsets of the clocks of these heads in seconds, and the errors of the heads that are `up`."""
        clock_offsets: dict[str, float] = {}
        errors: dict[str, str] = {}

        async def query(uid: str) -> None:
            sent, response = self.clock.now().timestamp(), None
            deadline = asyncio.get_running_loop().time() + PEER_TIMEOUT
            if uid in up:
                try:
                    response = await self.cluster.peers.request(uid, "GET", "/healthz", timeout=PEER_TIMEOUT)
                except AgentError as err:
                    errors[uid] = err.reason
            response = response or await self._probe(uid, urls[uid], deadline)
            if response is not None and (date := response.date) is not None:
                clock_offsets[uid] = head_findings.clock_offset(date.timestamp(), sent, self.clock.now().timestamp())

        async with asyncio.TaskGroup() as group:
            for uid in urls:
                group.create_task(query(uid))
        return clock_offsets, errors

    async def _probe(self, uid: str, url: str, deadline: float) -> PeerResponse | None:
        """Ask a head without certificates, because a very wrong clock makes them invalid."""
        with contextlib.suppress(AgentError, TimeoutError):
            async with asyncio.timeout_at(deadline):
                response, _ = await self.cluster.pinned_ca_client.probe(url)
            if response.status == 200 and response.data["uid"] == uid:
                return response
        return None


async def _resolves(host: str) -> bool:
    with contextlib.suppress(OSError, UnicodeError):  # TimeoutError is an OSError.
        async with asyncio.timeout(PEER_TIMEOUT):
            return bool(await asyncio.wrap_future(start_lookup(host, None)))
    return False
