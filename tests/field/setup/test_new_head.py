"""`cw-headctl setup` and changes of the configuration, on a new head without the platform."""

import re
from collections.abc import Iterator

import pytest

from tests.support.heads import Head, Heads
from tests.support.heads.head import AUTO_CONFIG, CONFIG, UNIT, wait_for

pytestmark = pytest.mark.release

RESTART = f"systemctl restart {UNIT}"


@pytest.fixture(scope="module")
def new(heads: Heads) -> Iterator[Head]:
    """A head on which the agent is installed, not configured and not started."""
    head = heads.boot("new")
    head.run("systemd-sysusers")
    yield head
    heads.shut_down(head)


@pytest.fixture
def head(new: Head) -> Head:
    """The same head, set up without a question."""
    new.run("cw-headctl", "setup", "--store", new.store)
    return new


def test_one_command_without_questions_sets_a_head_up(new: Head) -> None:
    """The uid had to be invented, and the journal's advice left out `config apply`."""
    why = new.run("clusterware-head-agent", "--check-config", check=False).stderr
    command = why.partition("Run: ")[2].split()
    assert command == ["cw-headctl", "setup"]
    assert "all well" in new.run(*command).stdout
    uid = new.api("GET", "/head/peerurl").data["uid"]
    assert new.systemctl("is-enabled", UNIT) == "enabled"
    before = new.path(CONFIG).read_text()

    again = new.run(*command).stdout

    assert new.path(CONFIG).read_text() == before
    assert uid in new.path(AUTO_CONFIG).read_text()
    assert "Wrote" not in again
    assert "Ran" not in again


def test_a_value_that_is_set_is_replaced_only_if_somebody_agrees(head: Head) -> None:
    before = head.path(CONFIG).read_text()
    other = ["cw-headctl", "setup", "--store", "/srv/second"]

    refused = head.run(*other, check=False)

    assert refused.returncode == 2
    assert f"- root = {head.store}\n+ root = /srv/second\n" in refused.stderr
    assert head.path(CONFIG).read_text() == before
    assert f"Ran {RESTART}" in head.run(*other, "--yes").stdout
    assert "root = /srv/second" in head.path(CONFIG).read_text()
    head.run("cw-headctl", "setup", "--store", head.store, "--yes")
    assert head.path(CONFIG).read_text() == before
    assert "a head keeps its uid" in head.run("cw-headctl", "setup", "--uid", "f" * 32, check=False).stderr


def test_at_a_terminal_it_asks_what_it_cannot_know(new: Head) -> None:
    """Enter accepts what is offered. Where the platform's base.ini is, only the URL of its API is asked."""
    typed = ("script", "-qec", "cw-headctl setup", "/dev/null")
    forget(new)
    output = new.run(*typed, stdin=f"{new.store}\n\n").stdout
    assert output.count("]: ") == 2
    assert f"root = {new.store}\n" in new.path(CONFIG).read_text()
    forget(new)
    base_ini = new.write("/opt/scyld/clusterware/conf/base.ini", f"head.uid = {new.uid}\n", 0o600)
    output = new.run(*typed, stdin="https://127.0.0.1/api/v1\n").stdout
    assert output.count("]: ") == 1
    assert "platform_url = https://127.0.0.1/api/v1\n" in new.path(CONFIG).read_text()
    assert "platform.token" in output, "the next step"
    assert new.api("GET", "/head/peerurl").data["uid"] == new.uid
    base_ini.unlink()
    forget(new)


def forget(head: Head) -> None:
    """Have a head as after the installation."""
    units = f"clusterware-head-agent.socket {UNIT}"
    head.run("sh", "-c", f"systemctl stop {units}; rm -rf {CONFIG} /var/lib/clusterware-head-agent/*")


def test_a_change_that_needs_a_restart_is_told_until_the_restart(head: Head) -> None:
    """`config apply` said restart, then reload, then nothing. Meanwhile the agent used the old store."""
    before = head.path(CONFIG).read_text()
    head.write(CONFIG, re.sub("root = .*", "root = /srv/other", before))
    try:
        for _ in range(3):
            assert f"To do: {RESTART}\n" in head.run("cw-headctl", "config", "apply").stdout
        for command in ("status", "doctor"):
            output = " ".join(head.run("cw-headctl", command, check=False).stdout.split())
            assert "restart needed: the agent does not use files.root yet" in output
            assert RESTART in output
        head.systemctl("restart", UNIT)
        assert "To do" not in head.run("cw-headctl", "config", "apply").stdout
        assert "restart needed" not in head.run("cw-headctl", "doctor", check=False).stdout
    finally:
        head.write(CONFIG, before)
        head.run("cw-headctl", "config", "apply")
        head.systemctl("restart", UNIT)


def test_other_sockets_are_told_until_they_are_there(head: Head) -> None:
    """A restart of the service alone keeps the old sockets."""
    before = head.path(CONFIG).read_text()
    head.write(CONFIG, before.replace("[api]\n", "[api]\nlisten = [::]:52999\n"))
    units = f"systemctl restart clusterware-head-agent.socket {UNIT}"
    try:
        assert units in head.run("cw-headctl", "config", "apply").stdout
        head.systemctl("restart", UNIT)
        assert units in head.run("cw-headctl", "config", "apply").stdout
        head.run("sh", "-c", units)
        assert "To do" not in head.run("cw-headctl", "config", "apply").stdout
    finally:
        head.write(CONFIG, before)
        head.run("cw-headctl", "config", "apply")
        head.run("sh", "-c", units)


def test_a_configuration_that_only_root_can_read_is_found_before_the_restart(head: Head) -> None:
    """`--check-config` and `doctor` said that it is right, and the next start failed."""
    place = head.path(CONFIG)
    place.chmod(0o600)
    try:
        checked = head.run("clusterware-head-agent", "--check-config", check=False)
        assert checked.returncode == 78
        command = checked.stderr.partition("Run: ")[2]
        for words in (("doctor",), ("status",), ("config", "check"), ("config", "apply")):
            done = head.run("cw-headctl", *words, check=False)
            assert done.returncode
            assert "cannot be read" in " ".join((done.stdout + done.stderr).split())
        head.run("sh", "-c", command)
        assert head.run("clusterware-head-agent", "--check-config").returncode == 0
        assert head.run("cw-headctl", "doctor").returncode == 0
    finally:
        head.run("chgrp", "root", CONFIG)
        place.chmod(0o644)


def test_a_scraper_reaches_a_head_by_each_of_its_names(head: Head) -> None:
    """The certificate had the short name only, so the shipped scrape configuration failed."""
    names = ["new.example.net", "metrics", "new.lab.example.net", "boot.example.net"]
    config = head.path(CONFIG).read_text()
    head.run("sh", "-c", f"echo '{head.address} new.example.net new metrics' >> /etc/hosts")
    resolver = head.path("/etc/resolv.conf").read_text() if head.path("/etc/resolv.conf").exists() else ""
    head.write("/etc/resolv.conf", "search lab.example.net\n")
    head.write(CONFIG, config.replace("[api]\n", "[api]\nnames = boot.example.net\n"))
    head.systemctl("restart", UNIT)
    try:
        head.run("sh", "-c", "cw-headctl ca > /root/heads.pem")
        token = head.run("cw-headctl", "token", "--lifespan", "1h", "--permissions", "HeadsRead").stdout.strip()
        for name in names:
            resolve = ("--resolve", f"{name}:52390:{head.address}", "--cacert", "/root/heads.pem")
            url = f"https://{name}:52390/api/v1/metrics"
            assert "clusterware_head_heads" in head.run("curl", "-sS", *resolve, "--oauth2-bearer", token, url).stdout
    finally:
        head.write("/etc/resolv.conf", resolver)
        head.write(CONFIG, config)
        head.systemctl("restart", UNIT)


def test_a_head_keeps_its_uid_when_the_configuration_is_lost(head: Head) -> None:
    """`setup` invented another uid, which the head's certificate and its cluster did not know."""
    before, uid = head.path(CONFIG).read_text(), head.api("GET", "/head/peerurl").data["uid"]
    try:
        head.write(CONFIG, f"{before}[head]\nuid = {'f' * 32}\n")
        assert f"Set [head] uid = {uid}" in head.run("cw-headctl", "config", "check", check=False).stdout
        head.write(CONFIG, before.replace("[files]\n", "[files]\nkeep = rescue*\n"))
        head.run("cw-headctl", "setup")
        head.path(CONFIG).unlink()
        head.systemctl("reload", UNIT, check=False)
        wait_for(lambda: "Put it back" in head.journal(), "the reload to be refused")
        head.systemctl("restart", UNIT)
        assert head.api("GET", "/head/peerurl").data["uid"] == uid
        assert head.api("GET", "/head/files/unused").body["code"] == "references-unknown"
        assert "all well" in head.run("cw-headctl", "setup", "--store", head.store).stdout
        assert uid in head.path(AUTO_CONFIG).read_text()
    finally:
        head.write(CONFIG, before)


def test_a_lost_database_is_not_replaced_by_an_empty_one(head: Head) -> None:
    """Otherwise all files look unused, and backups of the empty database replace the good ones."""
    image = head.api("POST", "/images", {"name": "lost"}).data
    backup = head.run("cw-headctl", "database", "backup").stdout.strip()
    head.run("sh", "-c", f"systemctl stop {UNIT}; rm /var/lib/clusterware-head-agent/current/records.db*")
    try:
        assert "its file is missing" in head.run("cw-headctl", "setup").stdout
        head.run("cw-headctl", "database", "restore", "--yes", backup)
        assert head.api("GET", f"/image/{image}").status == 200
    finally:
        forget(head)


@pytest.mark.parametrize(
    ("change", "output"),
    [
        (f"mv {CONFIG} /home/head.ini; ln -s /home/head.ini {CONFIG}", "sandbox hides"),
        (f"mkdir -m 700 /data; sed -i 's|^root = .*|root = /data/images|' {CONFIG}", "chmod o+x /data"),
        (f"sed -i 's|^root = .*|&  # big disk|' {CONFIG}", "all well"),
        (f"sed -i '/^.state.$/a directory = /srv/state' {CONFIG}", "cp -a /var/lib/clusterware-head-agent /srv/state"),
        (f"sed -i '/^.api.$/a socket = /run/cw.sock' {CONFIG}", "all well"),
    ],
    ids=["link into /home", "closed directory", "comment", "state directory", "socket"],
)
def test_setup_explains_or_applies_an_unusual_configuration(head: Head, change: str, output: str) -> None:
    """Each of these was reported as well although it was not, or with advice that did not help."""
    before = head.path(CONFIG).read_text()
    head.run("sh", "-ec", change)
    done = head.run("cw-headctl", "setup", check=False)
    head.run("rm", CONFIG)
    head.write(CONFIG, before)
    assert output in done.stdout + done.stderr
    assert "all well" in head.run("cw-headctl", "setup").stdout


def test_the_advice_for_a_store_of_root_in_a_closed_directory_comes_to_an_end(head: Head) -> None:
    """`config check` asked for the same chmod again, because it took the agent for a member of root's group."""
    before = head.path(CONFIG).read_text()
    head.run(
        "sh", "-ec", f"umask 077; mkdir -p /private/images; sed -i 's|^root = .*|root = /private/images|' {CONFIG}"
    )
    outputs = []
    for advice in ("chmod o+x /private", "chgrp clusterware-agent /private/images && chmod g+rwxs /private/images"):
        done = head.run("cw-headctl", "config", "check", check=False)
        outputs.append((advice, done.stdout + done.stderr))
        head.run("sh", "-ec", advice)
    head.write(CONFIG, before)
    for advice, output in outputs:
        assert advice in output


def test_doctor_reports_an_ssh_host_key_that_was_made_after_the_start(head: Head) -> None:
    """The agent gets the key only at its start."""
    head.run("sh", "-ec", f"rm /etc/ssh/ssh_host_ed25519_key*; {RESTART}; ssh-keygen -A")
    assert "changed since the agent started" in head.run("cw-headctl", "doctor", check=False).stdout
    head.systemctl("restart", UNIT)


@pytest.mark.parametrize("damage", ["rm current", ": > current/membership.json"])
def test_a_damaged_state_directory_loses_no_record(head: Head, damage: str) -> None:
    """A copy without symbolic links looked like a first start, and the agent deleted the records."""
    image = head.api("POST", "/images", {"name": "linked"}).data
    backup = head.run("cw-headctl", "database", "backup").stdout.strip()
    head.run("sh", "-ec", f"systemctl stop {UNIT}; cd /var/lib/clusterware-head-agent; {damage}")
    try:
        head.systemctl("start", UNIT, check=False)
        head.systemctl("stop", UNIT)
        pattern = r"`((?:ln -s|cd) [^`]*)`"
        head.run("sh", "-ec", wait_for(lambda: re.findall(pattern, head.journal()), "the advice")[-1])
        head.systemctl("start", UNIT)
        if "membership.json" in damage:
            head.run("cw-headctl", "database", "restore", "--yes", backup)
        assert head.api("GET", f"/image/{image}").status == 200
        assert "another user" not in head.run("cw-headctl", "config", "check", check=False).stdout
    finally:
        forget(head)
