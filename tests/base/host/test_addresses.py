"""This head's addresses, read without netlink, against what ip(8) says by netlink."""

import ipaddress
import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from agent.base.host.addresses import (
    accepted_connections,
    host_names,
    is_port_taken,
    own_addresses,
    parse_if_inet6,
    reachable_addresses,
)


def _by_netlink() -> list[dict[str, str]]:
    links = json.loads(subprocess.run(["ip", "-json", "address"], check=True, capture_output=True).stdout)
    return [entry for link in links for entry in link["addr_info"] if "local" in entry]


@pytest.mark.parametrize(("host", "family"), [("127.0.0.2", socket.AF_INET), ("::1", socket.AF_INET6)])
def test_connections_are_listed_from_accept_until_they_end(host: str, family: socket.AddressFamily) -> None:
    with socket.create_server((host, 0), family=family) as server:
        port = server.getsockname()[1]
        with socket.create_connection((host, port)):
            assert not accepted_connections(host, port)
            with server.accept()[0] as accepted:
                assert accepted_connections(host, port) == {os.fstat(accepted.fileno()).st_ino}
                assert not accepted_connections("127.0.0.3", port)
        assert not accepted_connections(host, port)


def test_all_addresses_are_found() -> None:
    assert sorted(own_addresses()) == sorted(entry["local"] for entry in _by_netlink())


def test_only_stable_global_addresses_are_reachable() -> None:
    output = reachable_addresses()
    assert set(output) <= {entry["local"] for entry in _by_netlink() if entry["scope"] == "global"}
    assert not any((ip := ipaddress.ip_address(a)).is_loopback or ip.is_link_local for a in output)
    assert [":" in address for address in output] == sorted(":" in address for address in output)


@pytest.mark.root
def test_the_kernel_tells_which_addresses_expire() -> None:
    add = "ip link set lo up; ip address add fd77::1 dev lo nodad; ip address add fd77::2 dev lo nodad valid_lft 60 "
    show = "from agent.base.host.addresses import expiring_addresses; print(*expiring_addresses())"
    command = ["unshare", "--net", "sh", "-ec", f'{add} preferred_lft 60; "$0" -c "$1"', sys.executable, show]
    assert subprocess.run(command, check=True, capture_output=True, text=True).stdout == "fd77::2\n"


def test_a_head_has_the_names_of_hosts_and_of_its_search_domains(tmp_path: Path) -> None:
    hosts, resolver = tmp_path / "hosts", tmp_path / "resolv.conf"
    hosts.write_text("127.0.0.1 localhost\n10.0.0.1 head1.example.net head1 boot # a comment\n10.0.0.2 head2\n")
    resolver.write_text("nameserver 10.0.0.9\nsearch example.net lab.example.net.\n")
    names = ["head1", "head1.example.net", "boot", "head1.lab.example.net"]
    assert host_names("head1", hosts, resolver) == names
    assert host_names("localhost", tmp_path / "none", tmp_path / "none") == []


@pytest.mark.parametrize(
    ("listener", "address", "taken"),
    [
        ("0.0.0.0", "127.0.0.1", True),
        ("127.0.0.1", "127.0.0.1", True),
        ("127.0.0.2", "127.0.0.1", False),
        ("::", "127.0.0.1", False),
        ("0.0.0.0", "::1", False),
    ],
)
@pytest.mark.uid0
def test_a_port_is_taken_only_if_etcd_could_not_listen(listener: str, address: str, *, taken: bool) -> None:
    """The IPv6 listener accepts no IPv4. A listener of this user is etcd itself."""
    with socket.create_server((listener, 0), family=socket.AF_INET6 if ":" in listener else socket.AF_INET) as server:
        port = server.getsockname()[1]
        assert not is_port_taken(address, port)
        os.fchown(server.fileno(), 65534, -1)  # This needs root.
        assert is_port_taken(address, port) is taken


def test_the_name_of_an_interface_may_have_any_bytes() -> None:
    table = b"fd000000000000000000000000000001 02 40 00 80 b\xfcro\x1c1\n"
    assert parse_if_inet6(table) == parse_if_inet6(table, "b\udcfcro\x1c1") == [("fd00::1", 0x80)]
