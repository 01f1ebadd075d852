"""This head's certificate, and the record of this head, which depends on it."""

import ipaddress
import socket
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

import structlog

from agent import __version__
from agent.base.errors import AgentError, Unavailable
from agent.base.host.addresses import addresses_in, expiring_addresses, host_names, reachable_addresses
from agent.base.text.advice import Message, Worded
from agent.base.waiting import wait_until
from agent.config import Config
from agent.config.auto_file import HEAD_UID, SSH_KEY
from agent.feature import Runtime
from agent.peers.dns import start_lookup
from agent.peers.head_registry import HeadRegistry
from agent.tls.certificate_renewer import CertificateRenewer
from agent.tls.cluster_members import Head
from agent.tls.identity import HeadIdentity
from agent.tls.identity_files import HeadAddresses, IdentityFiles
from agent.tls.server_tls import ServerTls
from agent.tls.site_certificate import SiteCertificate
from agent.tokens.ssh_keys import load_signing_key

log = structlog.get_logger()

DNS_TIMEOUT = 3.0
"""Seconds that the start of the agent waits for the addresses of its own name."""


class CertificateService:
    """Loads or issues the certificate. Without one, the agent serves only the Unix socket."""

    def __init__(self, runtime: Runtime, ssh_key_path: Path, addresses: Callable[[], HeadAddresses]) -> None:
        """Blocks for the disk."""
        live, clock, loops = runtime.live, runtime.clock, runtime.loops
        files = IdentityFiles(live.config.state.directory, live.config.head.uid, addresses, live.config.cite(HEAD_UID))
        self._disks = runtime.disks
        self.site_certificate = SiteCertificate(live, clock.now)
        self.problem: Message | None = None
        self.renewer: CertificateRenewer | None = None
        self._files = files
        self._clock = clock
        self._ssh_key_path = ssh_key_path
        self._ssh_key_origin = live.config.cite(SSH_KEY)
        self._host_name = live.mode.host_name
        self._callbacks: list[Callable[[HeadIdentity], Awaitable[None]]] = []
        try:
            self.renewer = CertificateRenewer(
                runtime.disks, files, files.load_or_issue(clock.now()), clock, loops, self._on_change
            )
        except Unavailable as err:
            log.error("Certificate cannot be used: only the Unix socket is served", reason=Worded(err.message))
            self.problem = err.message

    def identity(self) -> HeadIdentity:
        """Return the contents of the present certificate. Raises Unavailable if there is none."""
        if self.renewer is None:
            raise Unavailable(self.problem or "this head has no certificate")
        return self.renewer.identity

    async def restart_when_available(self, restart: Callable[[], None]) -> None:
        """Issue the missing certificate, then restart the agent. Raises Unavailable while that is not possible."""
        await self._disks.state.run(self._files.load_or_issue, self._clock.now())
        restart()

    async def enable_tls(self, registry: HeadRegistry) -> ServerTls | None:
        """Return the TLS contexts. They and the record of this head follow each renewal. None without a certificate."""
        if self.renewer is None:
            return None
        tls = await self._disks.state.run(ServerTls, lambda: registry.members, self.identity, self.site_certificate)
        self._callbacks.append(partial(self._publish, registry, tls))
        try:
            await self._on_change(self.identity())
        except AgentError as err:
            log.error("This head's own record is not written", reason=Worded(err.message))
        return tls

    async def _on_change(self, identity: HeadIdentity) -> None:
        for callback in self._callbacks:
            await callback(identity)

    async def _publish(self, registry: HeadRegistry, tls: ServerTls, identity: HeadIdentity) -> None:
        tls.refresh()
        signing_key = await self._disks.system.run(load_signing_key, self._ssh_key_path, self._ssh_key_origin)
        host_name = self._host_name or socket.gethostname()
        await registry.publish_own_head(
            Head(
                ssh_public=signing_key.ssh_public,
                description=host_name,
                ca_pem=identity.ca_pem,
                # With --dev, the certificate has a loopback address. Every machine has that, so it identifies no head.
                addresses=tuple(one for one in identity.addresses if not ipaddress.ip_address(one).is_loopback),
                key_sha256=identity.key_sha256,
                url=identity.url,
                version=__version__,
                host_name=host_name,
            )
        )


def find_addresses(config: Config, fixed: tuple[str, ...] = ()) -> HeadAddresses:
    """Return the names and addresses of this head for its certificate. Blocks if it asks DNS.

    `fixed` are addresses in place of those of the machine.
    """
    network: tuple[str, ...] | None = None
    addresses = fixed or reachable_addresses()
    names = [*host_names(socket.gethostname()), *config.api.names]
    listening = [ipaddress.ip_address(entry.rpartition(":")[0].strip("[]")) for entry in config.api.listen]
    if not any(address.is_unspecified for address in listening):
        network = tuple({*map(str, listening)}.intersection(addresses)) or None
    if host := urlsplit(config.api.url).hostname:
        try:
            network = (str(ipaddress.ip_address(host)),)
        except ValueError:
            names.append(host)
            if len(addresses) > 1 and not config.heads.network:
                network = tuple(_resolve(host).intersection(addresses)) or network
    if config.heads.network:
        network = addresses_in(config.heads.network)
    # A head needs an address in that network for its etcd member, and for its URL unless that is set.
    needs_address = not (config.etcd.endpoints and config.api.url)
    return HeadAddresses(
        tuple(dict.fromkeys(names)),
        addresses,
        config.api.listen,
        config.api.url,
        network,
        expiring_addresses(),
        config.heads.network if needs_address else "",
    )


def _resolve(host: str) -> set[str]:
    """Return the addresses of a name. Without DNS there are none, and the head keeps its address."""
    try:
        lookup = start_lookup(host, None)
        wait_until(lookup.done, DNS_TIMEOUT)
        return {str(address[0]) for *_, address in lookup.result(0)}
    except OSError:
        return set()
