"""A head tells when it has lost the address at which the others reach it, and when it has moved."""

import re
from datetime import UTC, datetime

import pytest

from agent.cluster.findings import check_database
from agent.cluster.lost_quorum import merge_quorum_findings
from agent.config import Config
from agent.config.sections import ApiConfig, EtcdConfig, HeadsConfig
from agent.config.values import NETWORK
from agent.heads.certificate_findings import check_former_address
from agent.heads.own_certificate import find_addresses
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from tests.cluster.test_database_findings import NO_QUORUM
from tests.support.logs import log_lines

CLUSTER = "192.0.2.1"
OTHER = "198.51.100.1"


class Machine:
    def __init__(self, directory):
        self.files = IdentityFiles(directory, "a" * 32, lambda: self.addresses)

    def check(self, *addresses, allowed=None, network="", has_quorum=True):
        self.addresses = HeadAddresses(
            ("head1",), addresses, ("[::]:52390",), allowed_addresses=allowed, network=network
        )
        return check_former_address(self.files.load_or_issue(datetime.now(UTC)), has_quorum=has_quorum)

    def reach(self, address):
        with log_lines() as lines:
            self.files.save_reached_address(address)
        return [(line["log_level"], line["before"], line["address"]) for line in lines]


@pytest.fixture
def machine(tmp_path):
    machine = Machine(tmp_path)
    assert not machine.check(CLUSTER, OTHER, has_quorum=False)
    assert not machine.reach(CLUSTER)
    return machine


def test_a_move_is_a_warning_and_a_finding_only_if_the_address_returns(machine):
    assert not machine.check(OTHER)
    assert machine.reach(OTHER) == [("warning", CLUSTER, OTHER)]
    assert not machine.check(OTHER, has_quorum=False)
    (finding,) = machine.check(CLUSTER, OTHER)
    assert f"set {CLUSTER}/32 in [heads] network" in finding.todo
    assert list(map(NETWORK.parse, re.findall(r"set (\S+)", finding.todo))) == [f"{CLUSTER}/32", f"{OTHER}/32"]
    for chosen in (CLUSTER, OTHER):
        assert not machine.check(CLUSTER, OTHER, allowed=(chosen,))


def test_a_move_by_the_configuration_is_neither(machine):
    assert not machine.check(CLUSTER, OTHER, allowed=(OTHER,))
    assert not machine.reach(OTHER)
    assert not machine.check(CLUSTER, OTHER)


@pytest.mark.parametrize("left", [(), (OTHER,)])
def test_without_a_quorum_the_lost_address_comes_before_a_recovery(machine, left):
    database, address = merge_quorum_findings([*check_database(NO_QUORUM), *machine.check(*left, has_quorum=False)])
    assert database.todo.startswith("first restore the address")
    assert CLUSTER in address.detail
    assert not machine.check(CLUSTER, OTHER, has_quorum=False)


@pytest.mark.parametrize("network", ["192.0.22.0/24", "eht1"])
@pytest.mark.parametrize(("has_quorum", "level"), [(True, "warning"), (False, "failed")])
def test_a_network_that_matches_no_address_is_named_with_the_addresses(machine, network, has_quorum, level):
    (finding,) = machine.check(CLUSTER, OTHER, allowed=(), network=network, has_quorum=has_quorum)
    assert finding.level == level
    assert finding.detail == f"[heads] network = {network} matches none of this head's addresses: {CLUSTER}, {OTHER}"
    assert not machine.check(CLUSTER, OTHER, allowed=(CLUSTER,), network=network, has_quorum=has_quorum)


@pytest.mark.parametrize("url", ["", f"https://{CLUSTER}:52390"])
@pytest.mark.parametrize("endpoints", [(), ("http://etcd:2379",)])
def test_only_a_head_with_a_url_and_the_etcd_of_the_site_needs_no_address_in_the_network(tmp_path, url, endpoints):
    config = Config(api=ApiConfig(url=url), etcd=EtcdConfig(endpoints=endpoints), heads=HeadsConfig(network="eht1"))
    own = IdentityFiles(tmp_path, "a" * 32, lambda: find_addresses(config, (CLUSTER,))).load_or_issue(datetime.now(UTC))
    is_refused = bool(own.unmatched_network)
    assert is_refused != bool(url and endpoints)
    assert bool(check_former_address(own, has_quorum=True)) == is_refused


def test_an_interface_that_comes_up_late_has_one_finding(machine):
    (finding,) = machine.check(OTHER, allowed=(), network="eth1", has_quorum=False)
    assert f"lost its address {CLUSTER}" in finding.detail


@pytest.mark.parametrize("value", ["eth0, eth1", "eth0 eth1", "10.1.0.0/16, 10.2.0.0/16"])
def test_a_list_of_networks_is_invalid_instead_of_matching_nothing(value):
    with pytest.raises(ValueError):  # noqa: PT011  # The loader has the text.
        NETWORK.parse(value)
