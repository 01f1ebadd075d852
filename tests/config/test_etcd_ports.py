"""A change of etcd's ports that would stop a healthy member."""

import socket
from dataclasses import replace
from pathlib import Path

import pytest

from agent.cluster.etcd_member.settings import SETTINGS_FILE, LocalMember, render_settings
from agent.config import Config, ConfigError, StateConfig
from agent.config.etcd_ports import check_port_changes, keep_working_ports
from agent.config.sections import EtcdConfig

PATH = Path("head-agent.ini")


@pytest.fixture
def config(tmp_path):
    """A head whose member listens at 127.0.0.1."""
    with socket.create_server(("127.0.0.1", 0)) as client, socket.create_server(("127.0.0.1", 0)) as peer:
        etcd = EtcdConfig(client_port=client.getsockname()[1], peer_port=peer.getsockname()[1])
        member = LocalMember("a" * 32, "127.0.0.1", "head", etcd.client_port, etcd.peer_port, tmp_path, tmp_path)
        (tmp_path / SETTINGS_FILE).write_text(render_settings(member, ""))
        yield Config(etcd=etcd, state=StateConfig(directory=tmp_path))


def change(config, **values):
    return replace(config, etcd=replace(config.etcd, **values))


def check_refused(config, changed, reason):
    with pytest.raises(ConfigError, match=reason):
        check_port_changes(changed, PATH)
    assert keep_working_ports(changed, PATH) == config


def check_accepted(changed):
    check_port_changes(changed, PATH)
    assert keep_working_ports(changed, PATH) == changed


@pytest.mark.parametrize("key", ["client_port", "peer_port"])
@pytest.mark.parametrize(
    ("listener", "is_refused"),
    [("127.0.0.1", True), ("0.0.0.0", True), ("::", True), ("127.0.0.2", False), ("::1", False)],
)
def test_a_port_is_refused_if_another_program_has_it_at_the_members_address(config, key, listener, is_refused):
    family = socket.AF_INET6 if ":" in listener else socket.AF_INET
    with socket.create_server((listener, 0), family=family, dualstack_ipv6=listener == "::") as other:
        changed = change(config, **{key: other.getsockname()[1]})
        if is_refused:
            check_refused(config, changed, f"{key}: another program uses .* keep {getattr(config.etcd, key)}")
        else:
            check_accepted(changed)
        check_accepted(change(changed, endpoints=("https://127.0.0.1:2379",)))
    check_accepted(changed)


def test_the_members_own_ports_are_not_taken(config):
    check_accepted(config)
    check_accepted(change(config, client_port=config.etcd.peer_port, peer_port=config.etcd.client_port))


def test_a_port_with_another_use_in_the_configuration_is_refused(config):
    check_refused(config, change(config, client_port=config.etcd.peer_port), "both client_port and peer_port")
    check_refused(config, change(config, peer_port=52390), r"\[api\] listen")


def test_a_port_is_refused_if_it_needs_root(config):
    first = int(Path("/proc/sys/net/ipv4/ip_unprivileged_port_start").read_text())
    if first > 379:
        check_refused(config, change(config, client_port=379), "only root")
    else:  # As in many containers.
        check_accepted(change(config, client_port=379))
