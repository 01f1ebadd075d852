"""The keys that `cw-headctl setup` sets by itself."""

import socket
from dataclasses import replace

import pytest

from agent.cluster.state.directories import Membership, MembershipDirectories
from agent.config.sections import AuthConfig, EtcdConfig, HeadConfig, StateConfig
from agent.config.whole import Config
from agent.ctl.display.output import print_usage_warning, print_warning
from agent.ctl.host.host_settings import choose_client_port, choose_ssh_key, find_free_port
from tests.support.keys.ssh import pair


@pytest.fixture
def config(tmp_path):
    """A new head beside the platform."""
    (tmp_path / "base.ini").touch()
    return Config(
        head=HeadConfig(base_ini=tmp_path / "base.ini"),
        auth=AuthConfig(ssh_key=tmp_path / "ssh_host_ed25519_key"),
        state=StateConfig(directory=tmp_path / "state"),
    )


@pytest.mark.parametrize(
    ("present", "chosen"),
    [("rsa ecdsa", "ecdsa"), ("rsa", "rsa"), ("", None), ("ed25519 ecdsa", None), ("used ecdsa", None)],
)
def test_only_a_head_without_a_key_gets_another(tmp_path, config, present, chosen):
    for name in present.split():
        pair("rsa2048").write(tmp_path / f"ssh_host_{name}_key")
    in_use = tmp_path / "ssh_host_used_key"
    setting = choose_ssh_key(config, in_use)
    assert (setting and setting.value) == (chosen and f"{tmp_path}/ssh_host_{chosen}_key")
    assert choose_ssh_key(replace(config, origins={"auth.ssh_key": "file:1"}), in_use) is None


def test_without_the_platform_only_a_taken_port_is_replaced(config):
    config.head.base_ini.unlink()
    with socket.socket() as other:
        other.bind(("127.0.0.1", 0))
        config = replace(config, etcd=EtcdConfig(client_port=other.getsockname()[1]))
        assert choose_client_port(config) is None
    with socket.create_server(("127.0.0.1", 0)) as other:
        assert choose_client_port(replace(config, etcd=EtcdConfig(client_port=other.getsockname()[1])))


def test_a_port_that_is_set_or_unused_stays(config):
    assert choose_client_port(config)
    assert choose_client_port(replace(config, origins={"etcd.client_port": "file:1"})) is None
    assert choose_client_port(replace(config, etcd=EtcdConfig(endpoints=("https://192.0.2.1:2379",)))) is None


@pytest.mark.parametrize(
    "change",
    [
        lambda state: state.current().write(Membership("etcd")),
        lambda state: state.begin_change(state.create(Membership("etcd"))),
        lambda state: (state.current().path / "membership.json").write_text(""),
    ],
    ids=["member", "joining", "damaged"],
)
def test_a_head_that_may_be_a_member_keeps_its_port(config, change):
    config.state.directory.mkdir()
    state = MembershipDirectories(config.state.directory)
    state.current()
    assert choose_client_port(config)
    change(state)
    assert choose_client_port(config) is None


@pytest.mark.parametrize("ephemeral", [range(32768, 61000), range(1024, 65001), range(9000, 65536)])
def test_no_outgoing_connection_can_take_the_port(ephemeral):
    port = find_free_port(ephemeral, ())
    assert port not in ephemeral
    assert find_free_port(ephemeral, [port]) != port


@pytest.mark.parametrize("problem", ["No such file or directory", "it is encrypted: use a key without a passphrase"])
def test_a_warning_about_a_key_can_be_read_and_hides_secrets(capsys, problem):
    text = f"ignoring [auth] ssh_key = /etc/ssh/ssh_host_ecdsa_key: {problem}"
    print_warning(f"{text}, https://admin:Hunter2@head")
    print_usage_warning("--token Hunter2 is ignored")
    assert capsys.readouterr().err == f"Warning: {text}, https://***@head\nWarning: --token *** is ignored\n"
