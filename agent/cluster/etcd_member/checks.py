"""Checks whether the installed etcd may run this head's member, and whether only a new member helps."""

import contextlib
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path

import structlog

from agent.base.disks import durable_files
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Unavailable
from agent.base.text.advice import Text
from agent.cluster.etcd_member.bolt_file import read_applied_index
from agent.cluster.etcd_member.raft_log import is_raft_learner
from agent.cluster.etcd_member.settings import DATABASE_FILE, LocalMember
from agent.cluster.etcd_member.unit import EtcdUnit
from agent.cluster.etcd_member.versions import (
    MemberVersions,
    find_missed_release,
    may_list_false_voter,
    parse_version,
    version_problem,
)
from agent.heads.voters import quorum_size
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.log_flush import flush_log
from agent.records.etcd.messages import ListedMember, StatusResponse

log = structlog.get_logger()

VERSION_FILE = "last-version"
"""A file in the data directory with the release of etcd that last ran on it. etcd itself saves only major and minor."""
REFUSAL_FILE = "refused"
"""A file in the data directory in which the unit says why it did not start etcd."""
VOTER_FILE = "voter"
"""A file in the data directory with the peer URLs at which the log has shown that the member is a voter."""
_MAX_LOG_READS = 3
"""For one member. Each takes seconds, and a log of an unknown format never gives a result."""


class MemberChecks:
    """A problem is a sentence with what to do, or None. `cluster_version` is a version such as 3.5, or empty."""

    def __init__(self, disks: Disks, client: EtcdClient, unit: EtcdUnit) -> None:
        self._disks = disks
        self._client = client
        self._unit = unit
        self._saved_version: tuple[LocalMember, str] | None = None
        self._previous_version = ""
        """The release that wrote the data with which the running member started."""
        self._lacks_vote: dict[ListedMember, bool] = {}
        self._log_reads = Counter[ListedMember]()

    async def new_member_problem(self, member: LocalMember, listed: Sequence[ListedMember]) -> Text | None:
        """Return why a new member could not run. It may get its data from any other member."""
        versions = [status.version for status in (await self._client.statuses(listed)).values()]
        oldest = min(versions, key=parse_version, default="")
        self._previous_version = oldest
        installed = await self._unit.installed_version()
        return await self._unit.start_problem(member) or version_problem(installed, oldest, oldest)

    async def start_problem(self, member: LocalMember, cluster_version: str) -> Text | None:
        """Return why a member with data must not start."""
        previous = await self._read(member, VERSION_FILE)
        installed = await self._unit.installed_version()
        return await self._unit.start_problem(member) or version_problem(installed, cluster_version, previous)

    async def take_refusal(self, member: LocalMember) -> str | None:
        """Return why the unit has refused the last start, only once. Its program may not be `[etcd] binary`."""
        reason = await self._read(member, REFUSAL_FILE)
        if reason:
            with contextlib.suppress(OSError):
                await self._disks.state.run((member.data_directory / REFUSAL_FILE).unlink)
        return reason.strip() or None

    async def read_versions(self, cluster_version: str, status: StatusResponse) -> MemberVersions:
        """Return the versions around a running member."""
        installed = await self._unit.installed_version()
        return MemberVersions(installed, status.version, cluster_version, self._previous_version)

    async def running_member_problem(
        self, member: LocalMember, cluster_version: str, status: StatusResponse
    ) -> Text | None:
        """Save the version of a running member, and return why it would not start again."""
        if self._saved_version != (member, status.version):
            with contextlib.suppress(Unavailable):  # The check of the disk reports this, and the next pass tries again.
                previous = await self._read(member, VERSION_FILE) or self._previous_version
                path = member.data_directory / VERSION_FILE
                await self._disks.state.run(durable_files.write_atomically, path, status.version.encode())
                self._saved_version = member, status.version
                self._previous_version = previous
                if missed := find_missed_release(status.version, previous):
                    log.warning(
                        "Database member upgraded from an old etcd",
                        etcd_version=status.version,
                        previous=previous,
                        recommended=missed,
                    )
        installed = await self._unit.installed_version()
        if installed == status.version:
            return None
        problem = version_problem(installed, cluster_version, status.version)
        return problem and f"this head's etcd member still runs, but would not start again: {problem}"

    async def is_ahead(self, member: LocalMember, listed: Sequence[ListedMember]) -> bool:
        """Return whether a member has applied more than a quorum of the others has committed.

        Then those were restored from snapshots. The member does not answer, but acknowledges entries that it lacks.
        """
        voters = [one for one in listed if not one.learner]
        with contextlib.suppress(OSError, ValueError, AgentError):
            applied = await self._disks.state.run(read_applied_index, member.data_directory / DATABASE_FILE)
            await flush_log(self._client)  # In the same history, this entry comes after the applied one.
            found = await self._client.statuses([one for one in voters if one.name != member.uid])
            return len(found) >= quorum_size(len(voters)) and all(one.raft_index < applied for one in found.values())
        return False

    async def lacks_listed_vote(
        self, member: Callable[[], LocalMember], own: ListedMember | None, status: StatusResponse | None
    ) -> bool:
        """Return whether etcd lists this head's member as a voter although it is a learner. Only a new member helps."""
        if own is None or own.learner:
            return False
        is_due = own not in self._lacks_vote and self._log_reads[own] < _MAX_LOG_READS
        if is_due and status is not None and not status.learner and may_list_false_voter(status.version):
            self._log_reads[own] += 1
            is_learner = await self._disks.state.run(_is_learner, member().data_directory, own, status.raft_index)
            self._lacks_vote = {} if is_learner is None else {own: is_learner}
        return self._lacks_vote.get(own, False)

    async def _read(self, member: LocalMember, name: str) -> str:
        try:
            return await self._disks.state.run((member.data_directory / name).read_text, "utf-8")
        except OSError, UnicodeDecodeError:
            return ""


def _is_learner(data: Path, own: ListedMember, index: int) -> bool | None:
    """Read the log only once for each peer URL of a member, also across restarts."""
    urls = " ".join(own.peer_urls).encode()
    with contextlib.suppress(OSError):
        if (data / VOTER_FILE).read_bytes() == urls:
            return False
    is_learner = is_raft_learner(data, own.id, index)
    if is_learner is False:
        with contextlib.suppress(Unavailable):
            durable_files.write_atomically(data / VOTER_FILE, urls)
    return is_learner
