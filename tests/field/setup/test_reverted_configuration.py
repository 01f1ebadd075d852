"""An administrator makes a mistake in head-agent.ini and puts the old file back, or a playbook deletes our file."""

import json
import re

import pytest

from tests.support.booted.installing import use_fips_host_key
from tests.support.heads.cluster import ETCD_PORT, PORT
from tests.support.heads.head import AUTO_CONFIG, CONFIG, UNIT

pytestmark = pytest.mark.release

SITE = "[files]\nroot = /srv/store\n[api]\ndrain = 0s\n"
KEY = "/etc/ssh/ssh_host_ecdsa_key"
OTHER_VALUES = "[etcd]\nclient_port = 2379\n[auth]\nssh_key = /etc/other.key\n"
WRONG_UID = "7" * 32


@pytest.fixture(scope="module")
def machine(heads):
    """A head for which `setup` chooses all three values."""
    head = heads.boot("reverted")
    head.run("systemd-sysusers")
    use_fips_host_key(head)
    head.run("systemd-run", "--socket-property", f"ListenStream={ETCD_PORT}", "sleep", "infinity")
    head.run("ssh-keygen", "-qt", "ed25519", "-N", "", "-f", "/etc/other.key")
    yield head
    heads.shut_down(head)


@pytest.fixture
def head(machine):
    machine.write(CONFIG, SITE)
    machine.run("cw-headctl", "setup")
    return machine


def said(head, *words):
    done = head.run("cw-headctl", *words, check=False, timeout=150)
    return done.stdout + done.stderr


def values_in_use(head):
    head.run("cw-headctl", "token", "--lifespan", "1h", "--permissions", "HeadsRead")
    shown = json.loads(said(head, "config", "show", "--json"))
    assert shown["in_force"]
    return {(setting["section"], setting["key"]): setting["value"] for setting in shown["settings"]}


def generated_files(head):
    paths = f"{AUTO_CONFIG} /etc/polkit-1/rules.d/60-cluster* /etc/systemd/system/clusterware-head-agent*.d/*"
    return head.run("sh", "-c", f"tail -n +1 {paths}").stdout


@pytest.mark.parametrize(
    "mistake",
    [
        f"[head]\nuid = {WRONG_UID}",
        pytest.param(f"[auth]\nssh_key = {KEY}.pub", marks=pytest.mark.rare),
        f"{OTHER_VALUES}[api]\nlisten = [::]:{ETCD_PORT}",
    ],
    ids=["uid", "public key", "taken address"],
)
def test_the_old_file_and_setup_undo_a_setup(head, mistake):
    before = values_in_use(head), generated_files(head)
    head.write(CONFIG, SITE + mistake)
    assert "all well" not in said(head, "setup")
    head.write(CONFIG, SITE)
    assert "all well" in said(head, "setup")
    assert (values_in_use(head), generated_files(head)) == before


def test_the_agent_starts_as_before_without_the_auto_file(head):
    before = values_in_use(head)
    files = generated_files(head)
    assert (before["auth", "ssh_key"], before["etcd", "client_port"]) == (KEY, "22391")
    head.path(AUTO_CONFIG).unlink()
    assert set(re.findall(r"auto\.ini\S*", said(head, "config", "show"))) == {"auto.ini.bak"}
    head.systemctl("restart", UNIT)
    assert values_in_use(head) == before
    assert "all well" in said(head, "doctor")
    assert "Ran" not in said(head, "setup")
    assert generated_files(head) == files


@pytest.mark.parametrize(
    ("section", "key", "wrong"),
    [pytest.param("head", "uid", WRONG_UID, marks=pytest.mark.rare), ("auth", "ssh_key", f"{KEY}.pub")],
)
def test_a_wrong_value_that_is_stored_already_is_located_and_corrected(head, section, key, wrong):
    before = values_in_use(head)
    head.run(
        "sed", "-i", f"s|{before[section, key]}|{wrong}|", AUTO_CONFIG, f"/etc/systemd/system/{UNIT}.d/50-config.conf"
    )
    line = head.path(AUTO_CONFIG).read_text().splitlines().index(f"{key} = {wrong}") + 1
    head.systemctl("daemon-reload")
    head.systemctl("restart", UNIT)
    for text in (said(head, "doctor"), said(head, "status"), head.journal()):
        assert f"{AUTO_CONFIG}:{line}" in text
    assert "all well" in said(head, "setup")
    assert values_in_use(head) == before


def test_a_single_head_does_not_remember_a_taken_port_after_a_restart(head):
    before = values_in_use(head), generated_files(head)
    head.write(CONFIG, f"{SITE}[etcd]\nclient_port = {ETCD_PORT}\n")
    head.systemctl("restart", UNIT)
    assert f"another program uses port {ETCD_PORT}" in said(head, "setup")
    head.write(CONFIG, SITE)
    assert "all well" in said(head, "setup")
    assert (values_in_use(head), generated_files(head)) == before


def test_setup_applies_a_new_host_name(head):
    head.run("sh", "-c", "hostname mgmt1; cw-headctl ca > /root/ca.pem")
    doctor = head.run("cw-headctl", "doctor", check=False)
    assert "mgmt1" in doctor.stdout
    assert (doctor.returncode, head.run("cw-headctl", "status", check=False).returncode) == (3, 0)
    assert "all well" in said(head, "setup")
    resolve = f"mgmt1:{PORT}:{head.address}"
    head.run("curl", "-fsS", "--cacert", "/root/ca.pem", "--resolve", resolve, f"https://mgmt1:{PORT}/healthz")
    assert "Ran" not in said(head, "setup")
