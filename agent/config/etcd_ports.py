"""Refuses a change of the ports of the agent's etcd if etcd could not listen at the new ones.

Such a change would stop a healthy member, and two heads would lose their quorum. A port that does not change is never
refused: the findings report a program that has taken it.
"""

import ipaddress
import os
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple
from urllib.parse import urlsplit

from agent.base.disks.untrusted_files import read_json_object
from agent.base.host.addresses import has_listener
from agent.base.text.advice import Message, command
from agent.config import system_files
from agent.config.auto_file import CLIENT_PORT
from agent.config.auto_reader import read_auto
from agent.config.parser import ConfigError
from agent.config.sections import EtcdConfig
from agent.config.whole import Config

_PEER_PORT = "etcd.peer_port"
_MEMBER_FILE = "etcd.yaml"
_FIRST_UNPRIVILEGED_PORT = Path("/proc/sys/net/ipv4/ip_unprivileged_port_start")


class MemberPorts(NamedTuple):
    """Where this head's etcd member listens."""

    address: str | None
    client_port: int
    peer_port: int


def read_member_ports(state: Path) -> MemberPorts | None:
    """Return the ports of this head's etcd member, or None if it has none. Blocks."""
    settings = read_json_object(state / _MEMBER_FILE) or {}
    try:
        client = urlsplit(str(settings.get("listen-client-urls")))
        peer = urlsplit(str(settings.get("listen-peer-urls")))
        if client.port is None:
            return None
        return MemberPorts(_parse_address(client.hostname), client.port, peer.port or EtcdConfig().peer_port)
    except ValueError:
        return None


def _parse_address(host: str | None) -> str | None:
    try:
        return str(ipaddress.ip_address(host or ""))
    except ValueError:
        return None


def check_port_changes(config: Config, path: Path) -> None:
    """Raise ConfigError if etcd could not listen at a port that changes. `path` is the configuration file. Blocks."""
    state = config.state.directory
    if config.etcd.endpoints or (os.path.exists(state) and not os.access(state, os.X_OK)):
        return  # An operator cannot tell this head's etcd from another program.
    member = read_member_ports(state)
    if member:
        former_client_port = member.client_port
        former_peer_port = member.peer_port
    else:
        former_client_port = int(read_auto(state).get(CLIENT_PORT, EtcdConfig().client_port))
        former_peer_port = system_files.read_peer_port()
    for key, port, former in (
        (CLIENT_PORT, config.etcd.client_port, former_client_port),
        (_PEER_PORT, config.etcd.peer_port, former_peer_port),
    ):
        if port != former and (problem := find_port_problem(config, port, member)):
            where = config.auto_lines.get(key) or config.origins.get(key, str(path))
            place = f"{where}: [etcd] {key.removeprefix('etcd.')}:"
            raise ConfigError(Message(t"{place} {problem}. Set another port, or keep {former}"))


def find_port_problem(config: Config, port: int, member: MemberPorts | None) -> Message | None:
    """Return why etcd could not listen at one of the two ports that the configuration gives it. Blocks."""
    if config.etcd.client_port == config.etcd.peer_port:
        return Message(t"port {port} would be both client_port and peer_port")
    if any(int(entry.rpartition(":")[2]) == port for entry in config.api.listen):
        return Message(t"port {port} is that of [api] listen")
    if port < _read_first_unprivileged_port():
        return Message(t"only root may listen at port {port}, and etcd does not run as root")
    if member:
        is_taken = port not in (member.client_port, member.peer_port) and has_listener(port, member.address)
    else:  # In the chroot of an image, the listeners are those of the machine that builds it.
        is_taken = system_files.is_booted() and has_listener(port)
    if is_taken:
        find = command("ss", "-ltnp", "sport", str(port), root=True)
        return Message(t"another program uses port {port}, as `{find}` shows")
    return None


def keep_working_ports(config: Config, path: Path) -> Config:
    """Return the configuration for a start of the agent: with the member's present ports, if new ones are refused."""
    member = read_member_ports(config.state.directory)
    if member is None:
        return config
    try:
        check_port_changes(config, path)
    except ConfigError:  # The finding about the configuration reports it.
        return replace(
            config,
            etcd=replace(config.etcd, client_port=member.client_port, peer_port=member.peer_port),
            origins={
                **config.origins,
                **dict.fromkeys((CLIENT_PORT, _PEER_PORT), str(config.state.directory / _MEMBER_FILE)),
            },
            auto_lines={key: line for key, line in config.auto_lines.items() if key != CLIENT_PORT},
        )
    return config


def _read_first_unprivileged_port() -> int:
    try:
        return int(_FIRST_UNPRIVILEGED_PORT.read_text("ascii"))
    except OSError:  # A chroot may have no /proc.
        return 1024
