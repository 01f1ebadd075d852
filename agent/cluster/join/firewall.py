"""The advice for a join that a firewall may have blocked."""

from collections.abc import Iterable
from contextlib import suppress
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from itertools import product
from urllib.parse import urlsplit

from agent.base.text.advice import Message, Text, command, ctl
from agent.config import Config
from agent.peers.dns import is_address
from agent.tls.identity import HeadIdentity


def advise_firewall(
    config: Config, own: HeadIdentity, url: str, subnets: Iterable[IPv4Network | IPv6Network]
) -> Message:
    """Return a sentence that opens the heads' ports between this head and the one at `url`. Empty on loopback.

    The other head's etcd is assumed to have the same port. `subnets` are those of this head's interfaces.
    """
    networks = sorted(subnets, key=lambda network: -network.prefixlen)
    with suppress(ValueError):  # It is empty, or an interface.
        networks.insert(0, ip_network(config.heads.network, strict=False))
    sources = []
    for host in (own.address, urlsplit(url).hostname):
        with suppress(ValueError):  # It is a name.
            address = ip_address(host or "")
            sources.append(next((network for network in networks if address in network), ip_network(address)))
    sources = list(dict.fromkeys(sources))
    if not sources or any(source.is_loopback for source in sources):
        return Message()
    ports = {urlsplit(agent_url).port or 443 for agent_url in (url, own.url) if agent_url}
    if not config.etcd.endpoints:
        ports.add(config.etcd.peer_port)
    rules = (
        f"--add-rich-rule=rule family=ipv{source.version} source address={source} port port={port} protocol=tcp accept"
        for source, port in product(sources, sorted(ports))
    )
    advice = _advise_network(config, own, url, sources)
    port_list = " and ".join(map(str, sorted(ports)))
    source_list = " and ".join(map(str, sources))
    open_ports = command("firewall-cmd", "--permanent", *rules, root=True).then(command("firewall-cmd", "--reload"))
    return Message(
        t"{advice}. Each head must accept the TCP ports {port_list} from {source_list}. With firewalld, run on "
        t"both heads: {open_ports}"
    )


def _advise_network(config: Config, own: HeadIdentity, url: str, sources: list[IPv4Network | IPv6Network]) -> Text:
    """Return a sentence if the join may have taken a network that the firewall closes on purpose."""
    if all(any(ip_address(address) in source for source in sources) for address in own.addresses):
        return ""
    if not config.heads.network:
        return Message(
            t". This head has several networks. To use another one, set [heads] network on each head, run "
            t"`{ctl('setup', root=True)}` there, and print a new join command"
        )
    host = urlsplit(url).hostname
    return "" if is_address(host) else f". The name {host} must resolve to that head's address in [heads] network"
