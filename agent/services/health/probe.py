"""Connects to services for their health checks, over TCP, HTTP, HTTPS or UDP."""

import asyncio
import socket
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import override
from urllib.parse import urlsplit

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

from agent import __version__
from agent.base.disks.disks import Disks
from agent.base.jobs.observed_time import observed_timeout
from agent.config import CheckConfig
from agent.services.health.check_state import ProbeResult
from agent.services.health.udp_probes import probe_udp
from agent.tls.client_errors import Failure, classify_error, describe_error
from agent.tls.site_trust import NO_CERTIFICATE, TrustedCas

RESOLVE_TIMEOUT = 12.0
"""Seconds. The resolver asks its third server after 10 s (resolv.conf(5))."""
READ_TIMEOUT = 15.0
"""Seconds for the file of a CA."""
_HEADERS = {"User-Agent": f"clusterware-head-agent/{__version__}"}
_DEFAULT_PORTS = {"http": 80, "https": 443, "dns": 53, "tftp": 69, "ntp": 123}
_WORDING = {
    Failure.UNTRUSTED: "its certificate is not valid here: {}",
    Failure.HANDSHAKE: "it does not speak TLS there, or no version that this head accepts",
    Failure.REFUSED: "the connection is refused: no process listens there",
    Failure.REJECTED: "cannot connect: {}",
    Failure.UNREACHABLE: "cannot connect: {}",
    Failure.INTERRUPTED: "it closes the connection without an answer",
    Failure.SYSTEM: "cannot connect: {}",
    Failure.OTHER: "it does not speak HTTP there",
}


class HealthProbe:
    """The client that makes single attempts of health checks. `read_timeout` is in seconds."""

    def __init__(self, disks: Disks, read_timeout: float = READ_TIMEOUT) -> None:
        self._disks = disks
        self._read_timeout = read_timeout
        self._cas: dict[Path | None, TrustedCas] = {}
        self._readings: dict[Path | None, asyncio.Task[ssl.SSLContext]] = {}
        """The last reading of each of `_cas`."""

    async def connect(self, check: CheckConfig) -> ProbeResult:
        """Connect once. The result has the error of the service, the network or the configuration."""
        url = urlsplit(check.url)
        host = url.hostname or ""
        port = url.port or _DEFAULT_PORTS[url.scheme]
        # DNS and the file of the CA have their own timeouts: their faults are no reason to restart the service.
        try:
            async with asyncio.timeout(RESOLVE_TIMEOUT):
                addresses = await self._resolve(host, port)
        except OSError as err:  # TimeoutError is an OSError.
            silence = f"DNS gave no answer within {RESOLVE_TIMEOUT:g} s"
            return ProbeResult(
                f"cannot resolve {host}: {err.strerror or silence}",
                restart_may_help=False,
                unresolved=host,
                has_timed_out=isinstance(err, TimeoutError),
            )
        try:
            async with asyncio.timeout(self._read_timeout):
                trust = await self._tls_context(check.ca) if url.scheme == "https" else None
        except OSError as err:
            why = NO_CERTIFICATE if isinstance(err, ssl.SSLError) else err.strerror
            reason = f"cannot read {check.ca or 'the CAs of the system'}: {why or 'its disk does not answer'}"
            return ProbeResult(reason, restart_may_help=False)
        try:
            if not (check.http or check.tcp):
                return await probe_udp(url, addresses, check.timeout)
            async with observed_timeout(check.timeout):
                if check.http:
                    return await _probe_http(check, addresses, trust)
                return await _probe_tcp(addresses)
        except TimeoutError:
            return ProbeResult(f"no answer within {check.timeout:g} s", has_timed_out=True)
        except (aiohttp.ClientError, OSError) as err:
            failure, _ = classify_error(err)
            may_help = failure in (Failure.REFUSED, Failure.INTERRUPTED)
            return ProbeResult(describe_error(err, _WORDING), restart_may_help=may_help)

    async def _resolve(self, host: str, port: int) -> Sequence[ResolveResult]:
        """Resolve a host name. Raises OSError."""
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
        return [
            ResolveResult(
                hostname=host, host=str(address[0]), port=port, family=family, proto=proto, flags=socket.AI_NUMERICHOST
            )
            for family, _, proto, _, address in found
        ]

    async def _tls_context(self, ca: Path | None) -> ssl.SSLContext:
        """Return a TLS context that trusts a CA, or the system's CAs. Raises OSError, also as ssl.SSLError."""
        if ca not in self._readings or self._readings[ca].done():
            cas = self._cas.setdefault(ca, TrustedCas(ca))
            self._readings[ca] = asyncio.create_task(self._disks.system.run(cas.read_context))
        return await asyncio.shield(self._readings[ca])  # A disk that hangs then holds only one thread.


class _StaticResolver(AbstractResolver):
    """A resolver for aiohttp that returns addresses which were resolved before."""

    def __init__(self, addresses: Sequence[ResolveResult]) -> None:
        self._addresses = list(addresses)

    @override
    async def resolve(self, host: str, port: int = 0, family: int = socket.AF_INET) -> list[ResolveResult]:
        return self._addresses

    @override
    async def close(self) -> None:
        """Nothing is open."""


async def _probe_tcp(addresses: Sequence[ResolveResult]) -> ProbeResult:
    """Try the addresses until one accepts. Raises the OSError of the last one."""
    for address in addresses[:-1]:
        try:
            return await _connect(address)
        except OSError:
            continue
    return await _connect(addresses[-1])


async def _connect(address: ResolveResult) -> ProbeResult:
    _, writer = await asyncio.open_connection(address["host"], address["port"])
    writer.close()
    return ProbeResult()


async def _probe_http(
    check: CheckConfig, addresses: Sequence[ResolveResult], trust: ssl.SSLContext | None
) -> ProbeResult:
    """Send one request on a new connection. Raises aiohttp.ClientError or OSError."""
    connector = aiohttp.TCPConnector(ssl=trust or True, resolver=_StaticResolver(addresses), force_close=True)
    timeout = aiohttp.ClientTimeout(total=None)
    async with (
        aiohttp.ClientSession(connector=connector, headers=_HEADERS, timeout=timeout) as session,
        session.get(check.http, allow_redirects=False) as response,
    ):
        if any(response.status in good for good in check.status):
            return ProbeResult()
        return ProbeResult(f"HTTP status {response.status}", restart_may_help=response.status >= 500)
