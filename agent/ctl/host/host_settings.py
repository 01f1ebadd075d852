"""The values for head-agent.auto.ini: those that are in use, and those that replace a default which does not work."""

import os
from collections.abc import Callable, Collection
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from agent.base.disks import file_presence
from agent.base.disks.mounts import find_missing_mount
from agent.base.disks.untrusted_files import read_json_object
from agent.base.host.addresses import has_listener
from agent.base.host.names import SERVICE_UNIT
from agent.config import Config, system_files
from agent.config.auto_file import AUTO_BACKUP, CLIENT_PORT, HEAD_UID, SSH_KEY, AutoValues
from agent.config.auto_reader import locate_auto
from agent.config.etcd_ports import find_port_problem, read_member_ports
from agent.config.saved_uid import saved_uid
from agent.ctl.display.output import print_warning
from agent.ctl.host.host_checks import ssh_key_problem

_OTHER_HOST_KEYS = ("ssh_host_ecdsa_key", "ssh_host_rsa_key")
"""In FIPS mode, RHEL makes only these."""
_KEY_IN_USE = Path("/run/credentials", SERVICE_UNIT, "ssh_host_key")
_EPHEMERAL_PORTS = Path("/proc/sys/net/ipv4/ip_local_port_range")
_PREFERRED_PORT = 22391


class HostSetting(NamedTuple):
    """A value in place of a default."""

    section: str
    key: str
    value: str
    reason: str


def find_values_in_use(config: Config, stored: AutoValues, ask_for_port: Callable[[], str | None]) -> dict[str, str]:
    """Return the values that stay if the site's file has none.

    The `stored` ones may be older than the agent's last start, or be missing.
    """
    values = dict(stored)
    if HEAD_UID in stored:
        values[HEAD_UID] = saved_uid(config.state.directory) or stored[HEAD_UID]
    defaults = Config()
    ssh_key = _find_key_in_use()
    port = _find_port_in_use(config, ask_for_port)
    for key, used, default in (
        (SSH_KEY, ssh_key, defaults.auth.ssh_key),
        (CLIENT_PORT, port, defaults.etcd.client_port),
    ):
        if used is None or used == stored.get(key):
            continue
        if used == str(default):
            values.pop(key, None)
        else:
            values[key] = used
    if SSH_KEY in values and (problem := ssh_key_problem(Path(values[SSH_KEY]))):
        # The image of a machine has no host keys until its first boot.
        has_keys = any(map(file_presence.lexists, (Path(values[SSH_KEY]), defaults.auth.ssh_key)))
        if has_keys:
            line = locate_auto(config.state.directory, SSH_KEY)
            print_warning(f"{line}: ignoring [auth] ssh_key = {values.pop(SSH_KEY)}: {problem}")
    return values


def _find_key_in_use() -> str | None:
    """Return the path of the key with which the agent signs, if that is known.

    It comes from the drop-in. The agent is not believed: it could name any file of root.
    """
    path = system_files.read_ssh_key_path()
    if path is None or ssh_key_problem(Path(path)):
        return None
    if not file_presence.lexists(AUTO_BACKUP):  # The drop-in may be the only record of the values.
        return path
    # A command that failed may have written it.
    is_loaded = file_presence.exists(_KEY_IN_USE) and _KEY_IN_USE.read_bytes() == Path(path).read_bytes()
    return path if is_loaded else None


def select_values_to_store(config: Config, in_use: AutoValues, of_site: AutoValues) -> dict[str, str]:
    """Return the values in use, overridden by those of the site's file with which this head can work."""
    values = dict(in_use)
    if CLIENT_PORT in of_site:
        values[CLIENT_PORT] = of_site[CLIENT_PORT]
    if SSH_KEY in of_site and not ssh_key_problem(Path(of_site[SSH_KEY])):
        values[SSH_KEY] = of_site[SSH_KEY]
    uid = saved_uid(config.state.directory) or config.head.uid
    if uid in (in_use.get(HEAD_UID), of_site.get(HEAD_UID)):
        values[HEAD_UID] = uid
    else:
        values.pop(HEAD_UID, None)
    return values


def _find_port_in_use(config: Config, ask_for_port: Callable[[], str | None]) -> str | None:
    """Return the client port of this head's etcd member, or else that of the agent if a member could use it."""
    if member := read_member_ports(config.state.directory):
        return str(member.client_port)
    port = ask_for_port()
    if port is None or not port.isdecimal():
        return None
    # After a plain restart, the agent may have a port that `setup` would refuse.
    in_use = replace(config, etcd=replace(config.etcd, client_port=int(port)))
    return None if find_port_problem(in_use, int(port), member=None) else port


def choose_settings(config: Config) -> list[HostSetting]:
    """Return the values to write. A key that has a value already is never among them."""
    return [setting for setting in (choose_ssh_key(config, _KEY_IN_USE), choose_client_port(config)) if setting]


def choose_ssh_key(config: Config, key_in_use: Path) -> HostSetting | None:
    """Return another host key if this head has none. `key_in_use` is the running agent's copy of its key."""
    default = config.auth.ssh_key
    # A change of the key would invalidate all tokens of this head.
    if SSH_KEY in config.origins or file_presence.lexists(default) or not ssh_key_problem(key_in_use):
        return None
    for path in map(default.with_name, _OTHER_HOST_KEYS):
        if not ssh_key_problem(path):
            return HostSetting("auth", "ssh_key", str(path), f"there is no {default}")
    return None


def choose_client_port(config: Config) -> HostSetting | None:
    """Return another client port for etcd, if another program has the default one or may take it."""
    etcd = config.etcd
    if CLIENT_PORT in config.origins or etcd.endpoints or _may_be_member(config.state.directory):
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
    except OSError:
        return True
    membership = read_json_object(state / "current/membership.json")
    return membership is None or membership.get("engine", "sqlite") != "sqlite"
