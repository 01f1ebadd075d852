"""Health checks over UDP: a DNS query, a TFTP read and an NTP query.

dnspython makes and reads the messages of DNS. The common clients for the others, tftpy and ntplib, block and cannot be
cancelled, and ntplib takes any packet for its answer. A check needs only a few fixed fields of these protocols.
"""

import asyncio
import contextlib
import ipaddress
import secrets
import socket
from collections.abc import Callable, Sequence
from importlib import import_module
from typing import Any
from urllib.parse import SplitResult

from aiohttp.abc import ResolveResult

from agent.base.jobs.observed_time import observed_timeout
from agent.config.check_targets import dns_question, tftp_file
from agent.services.health.check_state import ProbeResult

Address = tuple[Any, ...]

MAX_TFTP_BYTES = 4 * 1024 * 1024
"""So much of a file is read. Servers log each transfer that ends early as an error, so smaller files are read whole."""
_RESEND_INTERVAL = 2.0
"""Seconds. NTP servers punish clients that ask more often."""
_REPORT_ERRORS = {socket.AF_INET: (socket.IPPROTO_IP, 11), socket.AF_INET6: (socket.IPPROTO_IPV6, 25)}
"""IP_RECVERR and IPV6_RECVERR of Linux. Without them, only a connected socket learns that a port is closed."""

# The opcodes of TFTP (RFC 1350 and 2347).
_READ = b"\0\1"
_DATA = b"\0\3"
_ACK = b"\0\4"
_ERROR = b"\0\5"
_OPTIONS = b"\0\6"
_DEFAULT_BLOCK_SIZE = 512

# The values of NTP (RFC 5905).
_NTP_MODE_SERVER = 4
_NTP_LEAP_UNSYNCHRONISED = 3


async def probe_udp(url: SplitResult, addresses: Sequence[ResolveResult], timeout: float) -> ProbeResult:
    """Try the addresses until one answers. Raises TimeoutError if one is silent, or else the first OSError.

    Each address gets its share of `timeout`: a server may ignore, and not refuse, an address that it does not serve.
    """
    probe = {"dns": _query_dns, "tftp": _read_tftp, "ntp": _query_ntp}[url.scheme]
    if url.scheme == "dns":  # On a head without such a check, dnspython would only take memory.
        await asyncio.to_thread(import_module, "agent.services.health.dns_query")
    errors: list[OSError] = []
    for address in addresses:
        try:
            with socket.socket(address["family"], socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sock:
                async with observed_timeout(timeout / len(addresses)):
                    return await probe(sock, (address["host"], address["port"]), url)
        except OSError as err:
            errors.append(err)
    raise next((err for err in errors if isinstance(err, TimeoutError)), errors[0])


async def _exchange[T](
    sock: socket.socket, server: Address, packet: bytes, read: Callable[[bytes], T | None]
) -> tuple[T, Address]:
    """Send a packet again and again, until `read` accepts an answer. Return its result, and the sender."""
    loop = asyncio.get_running_loop()
    while True:
        await loop.sock_sendto(sock, packet, server)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RESEND_INTERVAL):
                while True:
                    await asyncio.sleep(0)  # A packet that is already there is read without a turn for other tasks.
                    answer, sender = await loop.sock_recvfrom(sock, 65535)
                    if (result := read(answer)) is not None:
                        return result, sender


async def _query_dns(sock: socket.socket, server: Address, url: SplitResult) -> ProbeResult:
    from agent.services.health.dns_query import DnsQuery

    query = DnsQuery(*dns_question(url))
    sock.connect(server)
    result, _ = await _exchange(sock, server, query.packet, query.read_answer)
    return result


async def _query_ntp(sock: socket.socket, server: Address, _url: SplitResult) -> ProbeResult:
    """Ask as a client of version 4. The server repeats the time of transmission, which may be random (RFC 5905)."""
    nonce = secrets.token_bytes(8)
    request = b"\x23" + bytes(39) + nonce
    sock.connect(server)
    result, _ = await _exchange(sock, server, request, lambda packet: _read_ntp(packet, nonce))
    return result


def _read_ntp(packet: bytes, nonce: bytes) -> ProbeResult | None:
    """Return the result of the check. None if the packet is not the answer to the query with this nonce."""
    if len(packet) < 48 or packet[0] & 7 != _NTP_MODE_SERVER or packet[24:32] != nonce:
        return None
    leap = packet[0] >> 6
    stratum = packet[1]
    code = packet[12:16]
    if stratum == 0 and code.isalpha() and code not in (b"INIT", b"STEP"):  # These two mean: not synchronised yet.
        return ProbeResult(f"it refuses to serve the time (kiss-of-death {code.decode()})", restart_may_help=False)
    if leap == _NTP_LEAP_UNSYNCHRONISED or not 1 <= stratum <= 15:
        return ProbeResult("its clock is not synchronised", restart_may_help=False)
    return ProbeResult()


async def _read_tftp(sock: socket.socket, server: Address, url: SplitResult) -> ProbeResult:
    """Read a file, and discard it."""
    sock.setsockopt(*_REPORT_ERRORS[sock.family], 1)
    wanted = 65464 if ipaddress.ip_address(server[0]).is_loopback else 1400  # The most that needs no fragments.
    request = _READ + tftp_file(url) + b"\0octet\0blksize\0%d\0" % wanted
    packet, server = await _exchange(sock, server, request, _accept(_OPTIONS, _DATA + b"\0\1"))
    sock.connect(server)  # The server has answered from a new port, which it uses for the rest.
    block = 1
    block_size = _DEFAULT_BLOCK_SIZE
    if packet.startswith(_OPTIONS):
        block_size = _parse_block_size(packet)
        packet, _ = await _exchange(sock, server, _ACK + b"\0\0", _accept(_DATA + b"\0\1"))
    while packet.startswith(_DATA):
        ack = _ACK + block.to_bytes(2)
        if len(packet) - 4 < block_size:  # A short block is the last one. The header has 4 bytes.
            sock.send(ack)
            return ProbeResult()
        if block * block_size > MAX_TFTP_BYTES:
            sock.send(_ERROR + b"\0\0the health check has read enough\0")
            return ProbeResult()
        block += 1
        packet, _ = await _exchange(sock, server, ack, _accept(_DATA + block.to_bytes(2)))
    text = "".join(filter(str.isprintable, packet[4:204].decode(errors="replace")))
    return ProbeResult(f"TFTP error {int.from_bytes(packet[2:4])}: {text}", restart_may_help=False)


def _parse_block_size(packet: bytes) -> int:
    """Return the block size that the server's acknowledgement of options agrees to (RFC 2348)."""
    _, _, rest = packet.lower().partition(b"blksize\0")
    value, _, _ = rest.partition(b"\0")
    digits = value[:5]
    if not digits.isdigit():
        return _DEFAULT_BLOCK_SIZE
    return max(int(digits), _DEFAULT_BLOCK_SIZE)


def _accept(*beginnings: bytes) -> Callable[[bytes], bytes | None]:
    """Return a reader for the next packet of a transfer, or an error. It ignores others, such as a repeated block."""
    return lambda packet: packet if packet.startswith((*beginnings, _ERROR)) else None
