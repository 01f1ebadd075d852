"""Mistakes in the set-up of heads with several networks are named, and the printed cure works."""

import re

import pytest

from tests.support.heads.cluster import Cluster, failing
from tests.support.heads.head import wait_for
from tests.support.heads.multi_homed import CAMPUS_FIREWALL, MANAGEMENT, address_on, multi_homed, set_up

pytestmark = [pytest.mark.release, pytest.mark.rare]


def join_command(head):
    line = wait_for(lambda: head.run("cw-headctl", "token", "--join", check=False).stdout.strip(), "a token", 90)
    return "sh", "-c", line


def status(head):
    return " ".join(head.run("cw-headctl", "status", check=False).stdout.split())


def name_findings(head):
    findings = head.api("GET", "/head/doctor").data["findings"]
    return [finding for finding in findings if finding["check"] == "names"]


def follow_advice(text, heads):
    lines = re.findall(r"`([\da-f.:]+ \w+)`", text)
    assert lines, text
    for head in heads:
        with head.path("/etc/hosts").open("a") as hosts:
            hosts.writelines(f"{line}\n" for line in lines)


def with_name(head, network=MANAGEMENT):
    return f"{network}[api]\nurl = https://{head.name}:52390\n"


def wait_for_health(*heads):
    for head in heads:
        wait_for(lambda head=head: "1 may fail" in status(head), f"{head.name} to have three voters", 240, 1)


def test_each_refusal_of_a_join_leads_to_the_next_step(heads):
    with multi_homed(heads, "homed1", "homed2") as pair:
        first, second = pair
        for head in pair:
            head.start_agent()
        with heads.network.dropped(first.name, CAMPUS_FIREWALL, "REJECT"):
            error = failing(second, *join_command(first)).stderr
        print(error)
        assert error.index("set [heads] network") < error.index("firewall-cmd")

        set_up(first, with_name(first))
        print(set_up(second, with_name(second, "[heads]\nnetwork = 10.11.0.0/24\n")).stdout)
        for text in (failing(second, *join_command(first)).stderr, status(second)):
            print(text)
            assert "10.11.0.0/24 matches none" in text
            assert address_on(second, "mgmt") in text

        set_up(second, with_name(second, "[heads]\nnetwork = mgmt\n"))
        for head in pair:
            error = failing(second, *join_command(first)).stderr
            print(error)
            assert f"{head.name} resolves to {head.address}" in error
            follow_advice(error, pair)
        second.run(*join_command(first))
        wait_for(lambda: "2 voters" in status(second), "the second vote", 90, 1)
        assert not name_findings(first)
        assert not name_findings(second)


@pytest.mark.parametrize("ipv6", [False, True], ids=["IPv4", "IPv6"])
def test_a_wrong_name_in_a_running_cluster_is_named_before_the_member_is_replaced(heads, ipv6):
    network = "[heads]\nnetwork = fd00:1::/64\n" if ipv6 else MANAGEMENT
    with multi_homed(heads, *(f"named{number}v{6 if ipv6 else 4}" for number in (1, 2, 3))) as three:
        first, _, renamed = three
        Cluster(heads, config=network).start(three)
        wait_for_health(*three)
        print(set_up(renamed, with_name(renamed, network)).stdout)
        (finding,) = wait_for(lambda: name_findings(first), "the finding", 60, 1)
        print(status(first), status(renamed), sep="\n")
        assert f"{renamed.name} resolves to {renamed.address}" in status(first)
        assert address_on(renamed, "mgmt", ipv6=ipv6) in finding["detail"]
        follow_advice(finding["todo"], three)
        wait_for_health(*three)
        assert not name_findings(first)
        assert "Database member lost" not in renamed.journal()


def test_an_address_that_no_head_has_is_reported_unless_it_leads_to_the_head(heads):
    with multi_homed(heads, "stale1", "stale2") as pair:
        first, second = pair
        for head in pair:
            head.write("/etc/hosts", f"127.0.1.1 {head.name}\n")
        first.write("/etc/hosts", f"{address_on(second, 'mgmt')} {second.name}\n")
        first.start_agent(MANAGEMENT)
        second.start_agent(with_name(second))
        second.run(*join_command(first))
        wait_for(lambda: "2 voters" in status(first), "the second vote", 90, 1)
        first.write("/etc/hosts", f"10.1.0.254 {second.name}\n")
        (finding,) = wait_for(lambda: name_findings(first), "the finding", 60, 1)
        assert finding["level"] == "warning"
        assert "resolves to 10.1.0.254" in finding["detail"]
        rule = f"-t nat -A OUTPUT -d 10.1.0.254 -j DNAT --to {address_on(second, 'mgmt')}"
        first.run("iptables", *rule.split())
        wait_for(lambda: not name_findings(first), "NAT to excuse the name", 60, 1)
