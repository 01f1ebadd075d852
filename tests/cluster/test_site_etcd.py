"""A head does not mix the records of its cluster with those of an etcd that the site runs."""

import ssl
from pathlib import Path

import pytest

from agent.base.errors import Conflict, Unavailable
from agent.cluster.state.directories import Membership, MembershipDirectories
from agent.config import ConfigError
from agent.records.record import Kind
from agent.records.record_store import ETCD, Put
from tests.support.agents.local_head import LocalHead
from tests.support.etcd.members import Etcd, one_etcd

__all__ = ["one_etcd"]


def site_head(directory: Path, number: int, etcd: Etcd) -> LocalHead:
    return LocalHead(directory, number, f"[etcd]\nendpoints = {etcd.urls[0]}\n")


async def test_a_second_cluster_is_not_formed_in_the_same_etcd(tmp_path: Path, one_etcd: Etcd) -> None:
    async with site_head(tmp_path, 1, one_etcd).built() as first, site_head(tmp_path, 2, one_etcd).built() as second:
        await first.agent.cluster.membership.form_cluster()
        with pytest.raises(Conflict) as refused:
            await second.agent.cluster.membership.form_cluster()
    assert refused.value.code == "occupied"


async def test_a_head_with_a_member_does_not_start_with_the_etcd_of_the_site(tmp_path: Path, one_etcd: Etcd) -> None:
    head = site_head(tmp_path, 1, one_etcd)
    head.state.mkdir(exist_ok=True)
    MembershipDirectories(head.state).current().write(Membership(ETCD, member="1"))
    with pytest.raises(ConfigError, match="leave the cluster first"):
        async with head.built():
            pass


async def test_without_a_configured_ca_the_cas_of_the_system_are_not_trusted(tmp_path: Path, one_etcd: Etcd) -> None:
    async with site_head(tmp_path, 1, one_etcd).built() as head:
        context = head.agent.database.tls("https://etcd.example")["ssl"]
    assert (context.verify_mode, context.get_ca_certs()) == (ssl.CERT_REQUIRED, [])


async def test_a_head_does_not_use_an_etcd_whose_data_were_replaced(tmp_path: Path, one_etcd: Etcd) -> None:
    head = site_head(tmp_path, 1, one_etcd)
    head.state.mkdir(exist_ok=True)
    MembershipDirectories(head.state).current().write(Membership(ETCD, cluster_id="e7cd"))
    async with head.built():
        with pytest.raises(Unavailable):
            await head.records.commit(Put(Kind.IMAGE, "a" * 32, {}))
