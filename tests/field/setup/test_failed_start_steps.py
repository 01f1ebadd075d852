"""`setup` and `doctor` name the step and the file if systemd fails before it runs the agent or etcd."""

import json

import pytest

from agent.base.host.names import ETCD_UNIT, SERVICE_UNIT
from tests.support.heads.head import CONFIG, wait_for

pytestmark = pytest.mark.release

BASE_INI = "/opt/scyld/clusterware/conf/base.ini"
DROP_IN = f"/etc/systemd/system/{SERVICE_UNIT}.d/site.conf"


@pytest.fixture(scope="module")
def head(heads):
    head = heads.boot("steps", state_size="2G")  # The log of etcd alone takes 61 MiB.
    head.start_agent()
    yield head
    heads.shut_down(head)


def find_problem(head, command, unit):
    findings = json.loads(head.run("cw-headctl", command, "--json", check=False, timeout=180).stdout)["findings"]
    return next((found for found in findings if found["subject"] == unit and found["level"] != "ok"), None)


@pytest.mark.parametrize(
    ("path", "text", "step", "named"),
    [
        pytest.param(BASE_INI, "[app:main]\n" + "#" * 2**21, "CREDENTIALS", BASE_INI, marks=pytest.mark.rare),
        (DROP_IN, "[Service]\nReadWritePaths=/srv/gone\n", "NAMESPACE", "/srv/gone"),
        pytest.param(DROP_IN, "[Service]\nSupplementaryGroups=gone\n", "GROUP", DROP_IN, marks=pytest.mark.rare),
        pytest.param(DROP_IN, "[Service]\nEnvironmentFile=/etc/gone\n", "spawn", "/etc/gone", marks=pytest.mark.rare),
    ],
    ids=["credential", "mount", "group", "environment"],
)
def test_setup_names_the_step_and_its_files(head, path, text, step, named):
    head.stop_agent()
    file = head.write(path, text)

    finding = find_problem(head, "setup", SERVICE_UNIT)
    file.unlink()

    assert f"step {step} failed" in finding["detail"]
    assert named in finding["detail"].partition("its last error")[0]
    assert "SELinux" not in finding["todo"]
    assert "all well" in head.run(*[step["command"] for step in finding["steps"] if step["command"]][-1]).stdout


def test_the_store_and_the_boot_directory_can_be_symbolic_links(head):
    head.run("sh", "-c", "mkdir -p /srv/disk/files /srv/disk/sets && ln -s disk/files disk/sets /srv")
    head.write(CONFIG, "[files]\nroot = /srv/files\n[boot]\ndirectory = /srv/sets\n")

    assert "all well" in head.run("cw-headctl", "setup").stdout
    assert {"-/srv/files", "-/srv/disk/sets"} <= set(head.show(SERVICE_UNIT, "ReadWritePaths").split())
    assert "static files" not in head.run("cw-headctl", "status").stdout

    head.run("sh", "-c", "cp -a /srv/disk/files /srv/disk/other && ln -sfn disk/other /srv/files")
    assert f"To do: systemctl restart {SERVICE_UNIT}" in head.run("cw-headctl", "config", "apply").stdout
    head.systemctl("restart", SERVICE_UNIT)
    head.run("cw-headctl", "images", "add", "moved", "/usr/bin/true")
    assert "Ran" not in head.run("cw-headctl", "setup").stdout


def test_a_port_of_another_program_does_not_stop_etcd(head):
    head.run("cw-headctl", "token", "--join", timeout=180)
    head.run("systemd-run", "--socket-property=ListenStream=2379", "sleep", "infinity")
    etcd = head.show(ETCD_UNIT, "MainPID")
    good = head.path(CONFIG).read_text()
    head.write(CONFIG, f"{good}\n[etcd]\nclient_port = 2379\n")

    head.systemctl("restart", SERVICE_UNIT)

    for words in (
        "cw-headctl status",
        "cw-headctl doctor",
        "cw-headctl setup",
        "clusterware-head-agent --check-config",
    ):
        done = head.run(*words.split(), check=False)
        assert done.returncode
        assert (done.stdout + done.stderr).count("another program uses port 2379") == 1
    assert "2379" not in str(head.api("GET", "/head/config").data)
    head.write(CONFIG, good)
    assert "Ran" not in head.run("cw-headctl", "setup").stdout
    assert head.show(ETCD_UNIT, "MainPID") == etcd


def test_a_reload_works_after_a_cron_job_has_emptied_tmp(head):
    head.run("cw-headctl", "token", "--join", timeout=180)
    head.run("find", "/tmp", "/var/tmp", "-mindepth", "1", "-delete")
    head.write(CONFIG, head.path(CONFIG).read_text().replace("[files]\n", "[files]\nkeep = rescue*\n"))

    assert f"Ran systemctl reload {SERVICE_UNIT}" in head.run("cw-headctl", "setup").stdout
    wait_for(lambda: "rescue*" in str(head.api("GET", "/head/config").data), "the new value")
    head.systemctl("reload", ETCD_UNIT)


@pytest.mark.parametrize(
    ("obstacle", "key", "verb"),
    [
        ("[Service]\nExecReload=\nExecReload=/bin/false\n", "[log]\nlevel = debug", "reload"),
        ("[Unit]\nRefuseManualStop=yes\n", "[api]\nnames = other.example", "restart"),
    ],
    ids=["reload", "restart"],
)
def test_setup_exits_with_3_if_it_cannot_activate_a_change(head, obstacle, key, verb):
    good = head.path(CONFIG).read_text()
    drop_in = head.write(DROP_IN, obstacle)
    head.systemctl("daemon-reload")
    head.write(CONFIG, f"{good}\n{key}\n")

    done = head.run("cw-headctl", "setup", check=False)
    drop_in.unlink()
    head.systemctl("daemon-reload")
    head.write(CONFIG, good)

    assert done.returncode == 3, done
    assert f"`systemctl {verb} " in done.stderr
    assert f"{verb} needed" in done.stdout
    head.run("cw-headctl", "setup")


def test_setup_succeeds_if_systemd_repeats_a_failed_start(head):
    head.stop_agent()
    drop_in = head.write(DROP_IN, "[Service]\nExecStartPre=+/bin/sh -c '! mkdir /run/first-try'\n")

    done = head.run("cw-headctl", "setup", check=False, timeout=180)
    drop_in.unlink()
    head.systemctl("daemon-reload")

    assert "`systemctl restart " in done.stderr
    assert done.returncode == 0, done


def test_doctor_names_the_step_at_which_etcd_fails(head):
    head.run("cw-headctl", "token", "--join", timeout=180)
    file = head.write(f"/etc/systemd/system/{ETCD_UNIT}.d/site.conf", "[Service]\nReadWritePaths=/srv/gone\n")
    head.systemctl("daemon-reload")
    head.systemctl("restart", ETCD_UNIT, check=False)

    finding = wait_for(lambda: find_problem(head, "doctor", ETCD_UNIT), "a finding about etcd")

    assert "step NAMESPACE failed, which depends on /srv/gone" in finding["detail"]
    file.unlink()
    head.run("cw-headctl", "setup", timeout=180)
    wait_for(lambda: head.show(ETCD_UNIT, "ActiveState") == "active", "a running etcd")
