"""A real etcd that takes snapshots often still starts after a crash."""

import pytest

from agent.cluster.etcd_member.bolt_file import read_applied_index
from agent.records.etcd.messages import put_op
from tests.support.etcd.members import etcd

pytestmark = pytest.mark.release


async def test_a_member_starts_after_a_crash_if_only_reads_of_the_alarms_have_led_to_its_snapshot():
    """They are the only entries of an idle cluster. See etcd-io/etcd#14382."""
    with etcd(heartbeat=20, election=200, options=["--snapshot-count=5"]) as cluster:
        client = cluster.client()
        await client.txn([], [put_op(b"key", b"value")])
        for _ in range(30):
            await client.alarms()
        cluster.members[0].kill()
        assert list(cluster.directory.glob("m1/member/snap/*.snap"))
        assert read_applied_index(cluster.directory / "m1/member/snap/db") > 20
        cluster.start(*cluster.members)
        assert (await client.range(b"key")).kvs[0].value == b"value"
        await client.close()
