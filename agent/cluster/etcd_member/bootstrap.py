"""Starts a cluster's etcd with the records of this head."""

import secrets
from collections.abc import Sequence

from msgspec.structs import replace

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError, Conflict, Unavailable
from agent.cluster.etcd_member.certificates import PeerTlsFiles
from agent.cluster.etcd_member.settings import make_local_member, render_settings
from agent.cluster.etcd_member.unit import EtcdUnit, prepare_in_thread
from agent.cluster.state.directories import Membership, MembershipDirectory
from agent.config import Config
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.generations import replace_all_records
from agent.records.etcd.key_layout import KeyLayout
from agent.records.etcd.tls import TlsProvider
from agent.records.file_references import find_record_references
from agent.records.record import Kind, Record
from agent.records.record_store import ETCD
from agent.records.sqlite.archive import ArchivedRecord
from agent.tls.identity import HeadIdentity

BOOTSTRAP_TIMEOUT = 60.0
"""Seconds until the first member must answer."""
_FIRST_MEMBER = "first"


async def bootstrap_etcd(
    disks: Disks, config: Config, unit: EtcdUnit, peer_files: PeerTlsFiles, tls: TlsProvider, identity: HeadIdentity,
    directory: MembershipDirectory, records: Sequence[Record], clock: Clock,
) -> Membership:  # fmt: skip
    """Write these records to a new etcd on this head, or to the site's etcd. Raises Unavailable, Conflict.

    The agent uses the former database until the caller switches to the returned membership.
    """
    site_urls = config.etcd.endpoints
    member = None if site_urls else make_local_member(config, identity, directory.path / "etcd" / _FIRST_MEMBER)
    client = EtcdClient([member.client_url] if member else site_urls, tls, clock)
    try:
        if member is not None:
            if problem := await unit.start_problem(member):
                raise Unavailable(problem, code="member-down")
            await prepare_in_thread(disks, lambda: peer_files.write({}, {}))
            await unit.run(render_settings(member, secrets.token_hex(8)), fresh=True)
            await client.wait_until_ready(member.client_url, BOOTSTRAP_TIMEOUT)
            records = [_with_peer_url(record, identity.uid, member.peer_url) for record in records]
        layout = KeyLayout()
        if (await client.range(layout.generation_info_key)).kvs:
            raise Conflict(
                "the etcd in [etcd] endpoints has the records of another cluster: join that cluster, or delete them",
                code="occupied",
            )
        rows = [ArchivedRecord(record, tuple(find_record_references(record.kind, record.body))) for record in records]
        await replace_all_records(client, layout, rows, base=max((record.revision for record in records), default=0))
        cluster_id = f"{client.cluster_id or 0:x}"
    except AgentError:
        await unit.stop()  # Otherwise systemd restarts a failing etcd for ever.
        raise
    finally:
        await client.close()
    return Membership(ETCD, cluster_id, _FIRST_MEMBER if member else "")


def _with_peer_url(record: Record, uid: str, peer_url: str) -> Record:
    """Return the record. If it is that of head `uid`, it gets the URL."""
    if (record.kind, record.uid) != (Kind.HEAD, uid):
        return record
    return replace(record, body={**record.body, "peer_url": peer_url})
