"""The comparison of etcd members, with a real etcd. tests/field has members that really differ."""

from agent.cluster.etcd_member.divergence_check import DivergenceCheck
from agent.records.etcd.client import EtcdClient
from agent.records.etcd.messages import ListedMember, put_op
from tests.support.etcd.members import Etcd, client, one_etcd
from tests.support.etcd.relay import relaying

__all__ = ["client", "one_etcd"]


async def test_other_voters_are_asked_only_after_a_change(one_etcd: Etcd, client: EtcdClient) -> None:
    async with relaying(one_etcd.urls[0]) as other:
        members = [
            ListedMember(name=name, client_urls=(url,)) for name, url in (("a", one_etcd.urls[0]), ("b", other.url))
        ]
        check = DivergenceCheck(client, "a")
        assert await check.find_diverged_url(members) is None
        other.denying = True
        assert await check.find_diverged_url(members) is None
        assert other.denied == 0
        await client.txn([], [put_op(b"key", b"value")])
        assert await check.find_diverged_url(members) is None
        assert other.denied == 1
