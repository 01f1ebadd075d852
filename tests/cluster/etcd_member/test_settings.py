"""The configuration file of etcd."""

import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from agent.base.errors import Unavailable
from agent.cluster.etcd_member.settings import LocalMember, make_local_member, render_settings
from agent.config import Config

STATE = Path("/var/lib/agent")
MEMBER = LocalMember("a" * 32, "192.0.2.1", "192.0.2.1", 52391, 52392, STATE, STATE / "etcd/1")


def _settings(*arguments: Any) -> dict[str, Any]:
    read: dict[str, Any] = json.loads(render_settings(MEMBER, *arguments))
    return read


def test_settings_of_a_new_cluster() -> None:
    settings = _settings("token")

    assert settings["name"] == "a" * 32
    assert settings["initial-cluster"] == f"{'a' * 32}=https://192.0.2.1:52392"
    assert settings["initial-cluster-state"] == "new"
    assert settings["initial-cluster-token"] == "token"


def test_settings_to_join_a_cluster() -> None:
    settings = _settings("token", {"b" * 32: "https://192.0.2.2:52392"})

    assert settings["initial-cluster"] == (f"{'a' * 32}=https://192.0.2.1:52392,{'b' * 32}=https://192.0.2.2:52392")
    assert settings["initial-cluster-state"] == "existing"


def test_both_ports_trust_this_heads_ca_only() -> None:
    settings = _settings("token")
    for side, shown, trusted in (("client", "head.pem", "client-ca.pem"), ("peer", "peer.pem", "ca.pem")):
        assert settings[f"{side}-transport-security"] == {
            "cert-file": f"/var/lib/agent/{shown}",
            "key-file": "/var/lib/agent/head.pem",
            "trusted-ca-file": f"/var/lib/agent/{trusted}",
            "client-cert-auth": True,
        }
    assert settings["PeerTLSInfo"] == {"CRLFile": "/var/lib/agent/peer.crl"}


def test_member_listens_on_one_address() -> None:
    settings = _settings("token")

    assert settings["listen-client-urls"] == settings["advertise-client-urls"] == "https://192.0.2.1:52391"
    assert settings["listen-peer-urls"] == settings["initial-advertise-peer-urls"] == "https://192.0.2.1:52392"


def test_ipv6_address_is_in_brackets() -> None:
    member = LocalMember("a" * 32, "2001:db8::1", "2001:db8::1", 1, 2, STATE, STATE / "etcd/1")

    assert (member.client_url, member.peer_url) == ("https://[2001:db8::1]:1", "https://[2001:db8::1]:2")


def test_peer_url_may_have_a_name() -> None:
    settings = json.loads(render_settings(replace(MEMBER, host="head1.example"), "token"))

    assert settings["initial-advertise-peer-urls"] == "https://head1.example:52392"
    assert settings["listen-peer-urls"] == "https://192.0.2.1:52392"


def test_a_head_without_an_address_has_no_member() -> None:
    with pytest.raises(Unavailable, match="has no address"):
        make_local_member(Config(), SimpleNamespace(uid=MEMBER.uid, address=None), MEMBER.data_directory)


def test_a_data_directory_that_cannot_be_read_does_not_count_as_empty(tmp_path: Path) -> None:
    assert not replace(MEMBER, data_directory=tmp_path).has_data()
    (tmp_path / "loop").symlink_to("loop")
    with pytest.raises(Unavailable, match="cannot read"):
        replace(MEMBER, data_directory=tmp_path / "loop").has_data()
