"""Planned work raises no alarm, a lost quorum does, and the advice after a recovery works."""

import re

import pytest

from tests.journey.page import Page
from tests.support.heads.cluster import STATE, Cluster
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

SCRIPT = Page("how-to/monitor.md").file("#!/bin/sh")


def mail(head):
    done = head.run("sh", "-c", SCRIPT, check=False)
    return done.stdout + done.stderr


def wait_for_silence(head):
    """An alarm that outlasts the change would be mailed."""
    try:
        wait_for(lambda: not mail(head), "an empty mail", 60, pause=1)
    except TimeoutError:
        pytest.fail(mail(head))


def maintain(cluster, head):
    watcher = cluster.others(head)[0]
    wait_for_silence(watcher)
    watcher.run("cw-headctl", "heads", "maintenance", head.uid, "--for", "4h")
    head.run("cw-headctl", "heads", "ok-to-stop", "--wait", "60", timeout=90)
    head.run("systemctl", "poweroff", "--no-block", check=False)
    wait_for(lambda: not head.is_on, "the shutdown", 90)
    cluster.run.power_off(head)
    wait_for_silence(watcher)
    cluster.run.power_on(head)
    wait_for(lambda: cluster.voters() == len(cluster.heads), "its vote", 90, pause=1)
    wait_for_silence(watcher)
    watcher.run("cw-headctl", "heads", "maintenance", head.uid, "--end")
    cluster.settled(seconds=90)
    wait_for_silence(watcher)


def test_maintenance_raises_no_alarm_and_a_lost_quorum_does(heads):
    cluster = Cluster(heads)
    first, second = booted = heads.boot_all("planned1", "planned2")
    cluster.start(booted)
    cluster.settled(seconds=90)
    first.run("cw-headctl", "repos", "add", "site", "--url", "http://mirror.example/el9")
    first.run(*re.search(r"cw-headctl --all-heads status --ignore \w+", mail(first))[0].split(), check=False)
    maintain(cluster, second)

    first.run("cw-headctl", "heads", "maintenance", second.uid, "--for", "4h")
    heads.power_off(second)
    wait_for(lambda: "no quorum" in mail(first), "the mail about the quorum", 60, pause=1)
    question = first.run("cw-headctl", "database", "recover", check=False, timeout=90).stderr
    assert "0 boot configurations and 1 repository" in question
    assert "--force" in first.run("cw-headctl", "database", "recover", "--yes", timeout=120).stdout
    heads.power_on(second)

    def advice():
        status = second.run("cw-headctl", "status", check=False).stdout
        return status if "here the printed command with --force" in status else None

    assert not re.search("-> wait|firewall", wait_for(advice, "the way back", 90, pause=1))
    join = first.run("cw-headctl", "token", "--join", timeout=120).stdout.strip()
    second.run("sh", "-c", f"{join} --force", timeout=120)
    cluster.settled(seconds=90)
    heads.shut_down_all(booted)


@pytest.mark.rare
def test_the_maintenance_of_one_of_three_heads_raises_no_alarm(three):
    maintain(three, three.heads[2])


def test_restarts_on_a_full_state_disk_are_no_losses(fresh):
    head = fresh(state_size="8M")
    head.start_agent("[api]\ndrain = 0s\n")
    wait_for(head.path(f"{STATE}/lost-heads.json").exists, "the start to be saved")
    for _ in range(3):
        head.run("sh", "-c", f"cat /dev/zero >> {STATE}/filler", check=False)
        head.systemctl("restart", UNIT)
    causes = {finding["cause"] for finding in head.api("GET", "/head/doctor").data["findings"]}
    assert causes & {"disk-full", "head-unstable"} == {"disk-full"}
