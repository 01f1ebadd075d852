"""A join that a firewall blocks says which ports to open, and how."""

import re
import shlex
from ipaddress import ip_network
from types import SimpleNamespace

import pytest

from agent.cluster.join.firewall import advise_firewall
from agent.config import Config
from agent.config.sections import HeadsConfig
from tests.journey.page import Page
from tests.support.heads.cluster import Cluster, failing
from tests.support.heads.network import FIREWALLS

SUBNETS = list(map(ip_network, ("10.0.0.0/8", "10.1.0.0/16", "fd00::/64")))


def advise(own, other, network="", further=()):
    identity = SimpleNamespace(address=own, addresses=(own, *further), url="https://own:52390")
    return advise_firewall(Config(heads=HeadsConfig(network=network)), identity, f"https://{other}:52390", SUBNETS)


@pytest.mark.parametrize(
    ("own", "other", "network", "sources"),
    [
        ("10.1.0.2", "head1", "eth1", {("4", "10.1.0.0/16")}),
        ("10.1.0.2", "10.1.0.1", "10.1.0.0/28", {("4", "10.1.0.0/28")}),
        ("10.1.0.2", "192.0.2.1", "", {("4", "10.1.0.0/16"), ("4", "192.0.2.1/32")}),
        ("fd00::2", "[fd00::1]", "", {("6", "fd00::/64")}),
        ("127.0.0.1", "127.0.0.1", "", set()),
        ("127.0.0.1", "10.1.0.1", "", set()),
        ("10.1.0.2", "[::1]", "", set()),
        (None, "head1", "", set()),
    ],
)
def test_only_the_heads_get_access(own, other, network, sources):
    advice = str(advise(own, other, network))
    assert set(re.findall(r"ipv(\d) source address=(\S+)", advice)) == sources
    assert bool(advice) == bool(sources)


@pytest.mark.parametrize(
    ("other", "network", "further", "hint"),
    [
        ("10.1.0.1", "", ["192.0.2.2"], "set [heads] network"),
        ("10.1.0.1", "", ["fd00::2"], "set [heads] network"),
        ("head1", "eth1", ["192.0.2.2"], "The name head1 must resolve"),
        ("10.1.0.1", "eth1", ["192.0.2.2"], ""),
        ("10.1.0.1", "", ["10.1.0.200"], ""),
        ("head1", "eth1", [], ""),
    ],
)
def test_a_head_with_several_networks_first_doubts_the_network(other, network, further, hint):
    before, _ = str(advise("10.1.0.2", other, network, further)).split(". Each head must accept")
    assert hint in before
    assert bool(before) == bool(hint)


def test_the_rules_are_those_of_the_manual():
    (advised,) = advise("10.1.0.2", "10.1.0.1").commands
    lines = [command.text for command in Page("how-to/cluster.md").commands if "--add-rich-rule" in command.text]
    assert set(advised.words) == {word for line in lines for word in shlex.split(line)}


@pytest.mark.release
def test_a_blocked_join_names_the_ports_and_the_command(heads):
    cluster = Cluster(heads)
    first, second = booted = heads.boot_all("walled1", "walled2")
    for head in booted:
        head.start_agent()
    first.run("cw-headctl", "token", "--join", timeout=120)
    invitation = cluster.invitation(first)
    for target in (*FIREWALLS.values(), "REJECT"):
        for head in booted:
            with heads.network.dropped(head.name, "-i eth0 -p tcp --syn", target):
                error = failing(second, "cw-headctl", "join", *invitation).stderr
            print(error)
            assert "ports 52390 and 52392 from 10.77.0.0/24" in error
            assert "firewall-cmd --reload" in error
            assert "another head" not in error
            assert ("a firewall rejects" in error) == (target != "DROP")
    second.run("cw-headctl", "join", *invitation)
    heads.shut_down_all(booted)
