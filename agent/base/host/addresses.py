"""Reads this head's IP addresses, names and used ports.

The unit's sandbox has no AF_NETLINK, so getifaddrs(3) fails. There are no DNS queries, because they can block.
"""

import array
import errno
import fcntl
import ipaddress
import os
import re
import socket
import struct
from contextlib import suppress
from pathlib import Path

_SIOCGIFCONF = 0x8912
_IFREQ_SIZE = 16 + max(16, struct.calcsize("P") * 3)
"""The size of struct ifreq: a name, then a union as large as struct ifmap (netdevice(7))."""
_MAX_ADDRESSES = 1024
"""The number of addresses for which the buffer has room."""

_HOST_NAME = re.compile(r"[A-Za-z0-9_-]+(\.[A-Za-z0-9_-]+)*")
_TCP_ESTABLISHED, _TCP_LISTEN = "01", "0A"
_IF_INET6 = Path("/proc/net/if_inet6")
_UNUSABLE_FLAGS = 0x01 | 0x08 | 0x20 | 0x40
"""Temporary, duplicate, deprecated or tentative (linux/if_addr.h). Other heads should not use such addresses."""
_PERMANENT_FLAG = 0x80
"""An IPv6 address without it has a lifetime: it is from a router advertisement or from DHCPv6."""


def host_names(host: str, hosts: Path = Path("/etc/hosts"), resolver: Path = Path("/etc/resolv.conf")) -> list[str]:
    """Return the names of the machine `host`: its own, its aliases in /etc/hosts, and those in its search domains."""
    short = host.partition(".")[0]
    names = [host, short]
    for _, *found in _read_words(hosts):
        if {host, short} & {*found}:
            names += found
    for keyword, *domains in _read_words(resolver):
        if keyword in ("search", "domain"):
            names += [f"{short}.{domain.strip('.')}" for domain in domains]
    return [name for name in dict.fromkeys(names) if _HOST_NAME.fullmatch(name) and not name.startswith("localhost")]


def _read_words(path: Path) -> list[list[str]]:
    """Return the words of each line without comments, or nothing if the file cannot be read."""
    try:
        lines = path.read_text("utf-8", errors="replace").split("\n")
    except OSError:
        return []
    return [words for line in lines if (words := re.split("[#;]", line)[0].split())]


def own_addresses() -> tuple[str, ...]:
    """Return all addresses of this head, IPv4 first, in the order of the interfaces."""
    return (*_ipv4_addresses(), *(address for address, _ in _ipv6_addresses()))


def reachable_addresses() -> tuple[str, ...]:
    """Return the addresses that other heads can use. Leaves out loopback, link-local and temporary addresses."""
    stable = [address for address, flags in _ipv6_addresses() if not flags & _UNUSABLE_FLAGS]
    return tuple(address for address in (*_ipv4_addresses(), *stable) if _is_routable(address))


def expiring_addresses() -> frozenset[str]:
    """Return the IPv6 addresses that have a lifetime. That of an IPv4 address can only be read with netlink."""
    return frozenset(address for address, flags in _ipv6_addresses() if not flags & _PERMANENT_FLAG)


def own_subnets() -> list[ipaddress.IPv4Network | ipaddress.IPv6Network]:
    """Return the networks that this head reaches without a gateway (proc_net(5))."""
    subnets = []
    for row in _read_words(Path("/proc/net/route"))[1:]:
        # Counted from the end: the name of an interface can have any characters.
        with suppress(IndexError, ValueError):
            target, gateway, mask = (socket.ntohl(int(row[column], 16)) for column in (-10, -9, -4))
            if mask and not gateway:
                subnets.append(ipaddress.ip_network((target, mask.bit_count())))
    for address, _, length, *_ in _read_words(_IF_INET6):
        subnets.append(ipaddress.ip_network((bytes.fromhex(address), int(length, 16)), strict=False))
    return subnets


def addresses_in(network: str) -> tuple[str, ...]:
    """Return this head's addresses in a network, such as 10.1.0.0/16, or on an interface, such as eth1."""
    try:
        wanted = ipaddress.ip_network(network, strict=False)
    except ValueError:
        addresses = [*_ipv4_addresses(network), *(address for address, _ in _ipv6_addresses(network))]
        return tuple(address for address in addresses if _is_routable(address))
    return tuple(address for address in reachable_addresses() if ipaddress.ip_address(address) in wanted)


def is_port_taken(address: str, port: int) -> bool:
    """Return whether a program of another user keeps this user from listening at this address and port. Blocks."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)  # So the probe does not disturb etcd's start.
            probe.bind((address, port))
    except OSError as err:
        users = {int(row[7]) for row in _tcp_sockets(port) if row[3] == _TCP_LISTEN}
        return err.errno == errno.EADDRINUSE and bool(users) and os.getuid() not in users
    return False


def has_listener(port: int, address: str | None = None) -> bool:
    """Return whether any program listens at this TCP port: at `address`, or without one at any address. Blocks."""
    listening = {row[1].partition(":")[0] for row in _tcp_sockets(port) if row[3] == _TCP_LISTEN}
    if address is None:
        return bool(listening)
    # The table does not show whether an IPv6 socket also accepts IPv4. By default it does.
    covering = (address, "::") if ":" in address else (address, "0.0.0.0", "::", f"::ffff:{address}")
    return not listening.isdisjoint(map(_format_for_table, covering))


def accepted_connections(address: str, port: int) -> set[int]:
    """Return the inodes of the open connections that a program has accepted at this address and port. Blocks.

    A client can connect again from the same port, but then its socket has another inode.
    """
    local = _format_for_table(address)
    rows = (row for row in _tcp_sockets(port) if row[3] == _TCP_ESTABLISHED and row[1].startswith(f"{local}:"))
    return {int(row[9]) for row in rows} - {0}  # A socket has no inode before accept(2).


def _format_for_table(address: str) -> str:
    """Return an address as the kernel's tables of sockets show it."""
    return "".join(f"{word:08X}" for (word,) in struct.iter_unpack("I", ipaddress.ip_address(address).packed))


def _tcp_sockets(port: int) -> list[list[str]]:
    """Return the rows of the kernel's tables of TCP sockets (proc_net(5)) that have this local port."""
    rows = (*_read_words(Path("/proc/net/tcp")), *_read_words(Path("/proc/net/tcp6")))
    return [row for row in rows if row[1].endswith(f":{port:04X}")]


def _is_routable(address: str) -> bool:
    parsed = ipaddress.ip_address(address)
    return not parsed.is_loopback and not parsed.is_link_local


def _ipv4_addresses(interface: str | None = None) -> list[str]:
    buffer = array.array("B", bytes(_IFREQ_SIZE * _MAX_ADDRESSES))
    pointer, size = buffer.buffer_info()
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as sock:
        try:
            result = fcntl.ioctl(sock, _SIOCGIFCONF, struct.pack("iP", size, pointer))
        except OSError:
            return []
    filled = struct.unpack("iP", result)[0]
    raw = buffer.tobytes()[:filled]
    rows = [(raw[at : at + 16].partition(b"\0")[0], raw[at + 20 : at + 24]) for at in range(0, filled, _IFREQ_SIZE)]
    found = [
        socket.inet_ntoa(address) for name, address in rows if interface in (None, os.fsdecode(name).partition(":")[0])
    ]
    return list(dict.fromkeys(found))


def _ipv6_addresses(interface: str | None = None) -> list[tuple[str, int]]:
    try:
        return parse_if_inet6(_IF_INET6.read_bytes(), interface)
    except OSError:
        return []


def parse_if_inet6(content: bytes, interface: str | None = None) -> list[tuple[str, int]]:
    """Return the addresses in /proc/net/if_inet6 with their flags, in the order of the interface indexes."""
    # The name of an interface can have any bytes but ASCII's white space, so split before decoding.
    table = ([os.fsdecode(field) for field in line.split()] for line in content.splitlines())
    rows = [row for row in table if interface in (None, row[5])]
    rows.sort(key=lambda row: int(row[1], 16))
    return [(str(ipaddress.IPv6Address(bytes.fromhex(row[0]))), int(row[4], 16)) for row in rows]
