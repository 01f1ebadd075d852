"""The keys that `setup` sets by itself, because their defaults do not work on this machine."""

from __future__ import annotations

import json
import os
from collections.abc import Collection
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from agent.base import file_presence
from agent.base.addresses import has_listener
from agent.base.mounts import find_missing_mount
from agent.base.names import SERVICE_UNIT
from agent.config import Config
from agent.ctl.display.output import print_warning
from agent.ctl.host.host_checks import ssh_key_problem

_OTHER_HOST_KEYS = ("ssh_host_ecdsa_key", "ssh_host_rsa_key")
"""In FIPS mode, RHEL makes only these."""
_KEY_IN_USE = Path("/run/credentials", SERVICE_UNIT, "ssh_host_key")
_EPHEMERAL_PORTS = Path("/proc/sys/net/ipv4/ip_local_port_range")
_PREFERRED_PORT = 22391
_MAX_MEMBERSHIP_BYTES = 65536


class HostSetting(NamedTuple):
    """A value in place of a default."""

    section: str
    key: str
    value: str
    reason: str


def choose_settings(config: Config) -> list[HostSetting]:
    """Return the values to write. A key that the file sets is never among them."""
    return [setting for setting in (choose_ssh_key(config, _KEY_IN_USE), choose_client_port(config)) if setting]


def choose_ssh_key(config: Config, key_in_use: Path) -> HostSetting | None:
    """Return another host key if this head has none. `key_in_use` is the running agent's copy of its key."""
    default = config.auth.ssh_key
    # A change of the key would invalidate all tokens of this head.
    if "auth.ssh_key" in config.origins or file_presence.lexists(default) or not ssh_key_problem(key_in_use):
        return None
    for path in map(default.with_name, _OTHER_HOST_KEYS):
        if not ssh_key_problem(path):
            return HostSetting("auth", "ssh_key", str(path), f"there is no {default}")
    return None


def choose_client_port(config: Config) -> HostSetting | None:
    """Return another client port for etcd, if another program has the default one or may take it."""
    etcd = config.etcd
    if "etcd.client_port" in config.origins or etcd.endpoints or _may_be_member(config.state.directory):
        return None
    if has_listener(etcd.client_port):
        reason = f"another program uses port {etcd.client_port}"
    elif os.path.exists(config.head.base_ini):
        reason = f"the platform's Grafana may use port {etcd.client_port}"
    else:
        return None
    own_ports = {etcd.client_port, etcd.peer_port, *(int(entry.rpartition(":")[2]) for entry in config.api.listen)}
    ephemeral = _read_ephemeral_ports()
    port = find_free_port(ephemeral, own_ports)
    if port in ephemeral:
        print_warning(f"outgoing connections can take any port. Add {port} to net.ipv4.ip_local_reserved_ports")
    return HostSetting("etcd", "client_port", str(port), reason)


def find_free_port(ephemeral: range, excluded: Collection[int]) -> int:
    """Return an unprivileged port without a listener, if possible one that outgoing connections do not use."""
    ports = chain(range(_PREFERRED_PORT, 65536), reversed(range(1024, _PREFERRED_PORT)))
    ranked = sorted(ports, key=lambda port: port in ephemeral)
    return next(port for port in ranked if port not in excluded and not has_listener(port))


def _read_ephemeral_ports() -> range:
    try:
        first, last = map(int, _EPHEMERAL_PORTS.read_text("ascii").split())
    except OSError:  # A chroot may have no /proc.
        return range(32768, 61000)
    return range(first, last + 1)


def _may_be_member(state: Path) -> bool:
    """Return False only if this head is certainly in no cluster, and is joining none. The agent may be stopped."""
    try:
        if find_missing_mount(state) or any(file_presence.lexists(state / name) for name in ("etcd.yaml", "next")):
            return True
        if not file_presence.lexists(state / "memberships"):
            return False
        # The caller is root, and the directory belongs to the agent.
        with open(
            os.open(state / "current/membership.json", os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb"
        ) as file:
            membership = json.loads(os.read(file.fileno(), _MAX_MEMBERSHIP_BYTES))
    except (OSError, ValueError, RecursionError):
        return True
    return not isinstance(membership, dict) or membership.get("engine", "sqlite") != "sqlite"
