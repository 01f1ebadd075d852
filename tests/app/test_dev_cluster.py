"""Agents with --dev form a cluster on loopback, with the ordinary commands and without root."""

import json
import socket
from contextlib import ExitStack

import pytest

from agent.base.errors import Conflict
from agent.cluster.join.protocol import check_same_kind
from tests.support.agents.dev_agent import TIMEOUT, find_processes, ordinary_user
from tests.support.heads.head import wait_for

pytestmark = pytest.mark.release

DEV = {"url": "https://127.0.0.1:40001", "addresses": []}


@pytest.fixture
def user():
    with ordinary_user() as user:
        yield user


def get(agent, path):
    """Return the data of an answer, or None."""
    done = agent.run(f'curl -sf --unix-socket "$CW_HEADCTL_SOCKET" http://head{path}')
    return json.loads(done.stdout)["data"] if done.returncode == 0 else None


def wait_for_voters(agent, count):
    def has_voters():
        members = (get(agent, "/head/doctor") or {}).get("members") or {}
        return members.get("voters") == members.get("well") == count

    wait_for(has_voters, f"{count} voters", TIMEOUT, pause=0.5)


@pytest.mark.rare
@pytest.mark.etcd
@pytest.mark.programs("curl")
def test_a_cluster_survives_a_kill_and_one_head_recovers_alone(user):
    with ExitStack() as stack:
        one = stack.enter_context(user.agent("one"))
        two = stack.enter_context(user.agent("two"))
        two.output(one.output("cw-headctl token --join"))
        wait_for_voters(one, 2)
        assert sorted(head["description"] for head in get(two, "/heads").values()) == ["one", "two"]

        user.output("sed -i 's/^addresses = none/addresses = all/' one/head-agent.ini")
        user.output(f"kill -HUP {one.process.pid}")
        wait_for(lambda: "Configuration reloaded" in (user.home / "one/agent.log").read_text(), "the reload", TIMEOUT)
        unused = f"curl -sk {one.fact('API')}/head/files/unused"
        assert json.loads(user.output(unused))["code"] == "not-a-known-head"
        assert json.loads(user.output(f"{unused} --cert two/state/head.pem"))["success"]

        config = (user.home / "two/head-agent.ini").read_text()
        etcd = f"--config-file={user.home}/two/"
        assert find_processes(etcd)
        two.process.kill()
        wait_for(lambda: not find_processes(etcd), "its etcd to end", TIMEOUT)
        wait_for(lambda: "pgrep" in one.run("cw-headctl status").stdout, "the advice for a head that is down", TIMEOUT)
        assert "journalctl" not in one.run("cw-headctl status").stdout
        with socket.create_server(("127.0.0.1", int(two.fact("API").rpartition(":")[2]))):
            assert "which this head has in its cluster" in user.run("clusterware-head-agent --dev two").stderr

        with user.agent("two") as again:
            assert (user.home / "two/head-agent.ini").read_text() == config
            wait_for_voters(again, 2)
        assert not find_processes(etcd)

        wait_for(lambda: one.run("cw-headctl database recover --yes").returncode == 0, "a recovery", TIMEOUT, pause=1)
        assert len(get(one, "/heads")) == 1
        assert not find_processes(f"--config-file={user.home}/")


@pytest.mark.parametrize(
    ("other", "is_dev"),
    [
        ({"url": "https://127.0.0.1:40002"}, True),
        ({"url": "https://10.0.0.1:52390", "addresses": ["10.0.0.1"]}, False),
        ({"url": "https://127.0.0.1:52390", "addresses": ["10.0.0.1"]}, False),
        ({"url": "https://head1:52390", "addresses": []}, False),
    ],
)
def test_they_join_only_each_other(other, is_dev):
    if is_dev:
        check_same_kind(DEV, other)
        return
    with pytest.raises(Conflict, match="only the joining head runs with --dev"):
        check_same_kind(DEV, other)
    with pytest.raises(Conflict, match="only the cluster runs with --dev"):
        check_same_kind(other, DEV)
