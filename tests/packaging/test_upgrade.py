"""Upgrading the package, and going back."""

import json
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from agent import __version__
from agent.records.sqlite.schema import MIGRATIONS
from tests.support.booted.installing import (
    KEEP,
    NAME,
    QUIET,
    SOCKET_UNIT,
    TIMEOUT,
    active,
    answering,
    apt,
    dpkg,
    enabled,
    platform,
    put,
    state,
)
from tests.support.booted.packages import NEXT
from tests.support.heads import Head, Host
from tests.support.heads.head import CONFIG, UNIT, wait_for
from tests.support.heads.layers import CHECKOUT

pytestmark = pytest.mark.release

CHANGED = "# The administrator's own words.\n[log]\nlevel = debug\n"
IMAGE = {"name": "kept"}


def is_answering(head: Head) -> bool:
    """Return False for a closed connection: the previous version can close its first ones on a busy machine."""
    try:
        return bool(answering(head))
    except ConnectionError:
        return False


@contextmanager
def load(client: Host, head: Head, rate: float, *options: str) -> Iterator[list[dict[str, Any]]]:
    """Send `rate` requests a second from another machine during the block. The list then has the results.

    A request is repeated if its connection closes without a response, as clients do: the previous version closes some
    connections too early when it stops.
    """
    url = f"https://{head.address}:52390/api/v1/head/peerurl"
    argv = [sys.executable, "-m", "tests.support.heads.load", url, "--seconds", "120", "--rate", str(rate), "--again"]
    argv += options
    reported: list[dict[str, Any]] = []
    with subprocess.Popen(client.argv(*argv), stdout=subprocess.PIPE, text=True, cwd=CHECKOUT) as process:
        yield reported
        process.send_signal(signal.SIGTERM)
        reported.append(json.loads(process.communicate(timeout=90)[0]))


@pytest.mark.alone
def test_an_upgrade_drops_no_request_of_200_a_second(
    boot: Callable[[], Head], client: Host, previous: Path, current: Path
) -> None:
    head = boot()
    platform(head, CHANGED)
    dpkg(head, previous, "--force-confold")
    wait_for(lambda: is_answering(head), "the previous version")
    image = head.api("POST", "/images", IMAGE).data
    listening = head.show(SOCKET_UNIT, "ActiveEnterTimestampMonotonic")
    pids = [head.show(UNIT, "MainPID")]

    with load(client, head, 50) as anew, load(client, head, 150, "--keep") as kept:
        reported = apt(head, current, *KEEP)
        assert (state(head), answering(head)) == (("ii", __version__), __version__)
        pids.append(head.show(UNIT, "MainPID"))

    for (one,) in (anew, kept):
        assert one["ends"] == {"200": one["asked"]}
        assert one["asked"] > 100
    assert len(set(pids)) == 2
    assert head.show(SOCKET_UNIT, "ActiveEnterTimestampMonotonic") == listening
    assert head.path(CONFIG).read_text() == CHANGED
    assert head.api("GET", f"/image/{image}").data[image]["name"] == "kept"
    assert not [line for line in reported.stdout.splitlines() if line.startswith((f"{NAME}:", "To do"))]


def test_the_last_release_opens_the_records_again(boot: Callable[[], Head], previous: Path, current: Path) -> None:
    head = boot()
    platform(head)
    dpkg(head, current)
    image = head.api("POST", "/images", IMAGE).data

    apt(head, previous, *KEEP)

    assert answering(head) != __version__
    assert head.api("GET", f"/image/{image}").data[image]["name"] == "kept"


def test_the_backup_before_a_migration_allows_to_go_back(
    boot: Callable[[], Head], current: Path, following: Path
) -> None:
    head = boot()
    platform(head)
    dpkg(head, current)
    image = head.api("POST", "/images", IMAGE).data

    dpkg(head, following)

    assert answering(head) == NEXT
    assert head.api("GET", f"/image/{image}").status == 200
    # On a slow machine the daily backup is there too. It has no `kept_until`.
    (backup,) = (one["name"] for one in head.api("GET", "/database/backups").data if one["kept_until"])
    head.api("POST", "/images", {"name": "of the next version"})

    dpkg(head, current, "--force-downgrade")

    assert (state(head), active(head)) == (("ii", __version__), ["active"] * 2)
    refused = head.api("GET", "/images")
    assert (refused.status, refused.body["code"]) == (503, "database-damaged")
    known = len(MIGRATIONS)
    why = f"its schema is version {known + 1} and this agent knows 1 to {known}; install the agent that wrote it, or"
    wait_for(lambda: why in head.journal(), "the line")
    listed = head.run("cw-headctl", "database", "backups").stdout
    assert backup in listed
    head.run("cw-headctl", "database", "restore", backup, "--yes")
    wait_for(lambda: head.api("GET", "/images").status == 200, "the records")
    assert [one["name"] for one in head.api("GET", "/images").data.values()] == ["kept"]
    assert answering(head) == __version__


def test_an_upgrade_never_breaks_the_package(boot: Callable[[], Head], current: Path, following: Path) -> None:
    """The configuration is not valid, then not readable, then the agent cannot start, then it is disabled."""
    head = boot()
    platform(head)
    dpkg(head, current)
    valid = head.path(CONFIG).read_text()
    head.write(CONFIG, "[files]\nrot = /x\n")

    output = dpkg(head, following, "--force-confold").stderr

    assert (state(head), answering(head)) == (("ii", NEXT), __version__)
    reason, todo = (line for line in output.splitlines() if line.startswith(NAME))
    assert "[files] rot: is not a key" in reason
    head.write(CONFIG, valid, 0o600)
    assert "the old agent keeps running" in dpkg(head, following, "--force-confold").stderr
    assert answering(head) == __version__
    head.write(CONFIG, valid)
    head.run("sh", "-c", todo.partition("Fix this, then run: ")[2])
    assert answering(head) == NEXT

    drop_in = head.write(f"/etc/systemd/system/{UNIT}.d/60-site.conf", "[Service]\nExecStartPre=/bin/false\n")
    assert "the agent does not start: see `journalctl" in dpkg(head, following).stderr
    assert state(head) == ("ii", NEXT)
    drop_in.unlink()
    head.systemctl("daemon-reload")

    head.systemctl("disable", "--now", UNIT, SOCKET_UNIT)
    dpkg(head, following)
    assert (active(head), enabled(head)) == (["inactive"] * 2, ["disabled"] * 2)


def test_an_interrupted_upgrade_can_be_finished(boot: Callable[[], Head], current: Path, following: Path) -> None:
    head = boot()
    platform(head)
    dpkg(head, current)
    stuck = head.write("/usr/sbin/systemd-sysusers", "#!/bin/sh\nsleep 999\n", 0o755)  # Run by the postinst.
    argv = head.argv(*QUIET, "dpkg", "--install", put(head, following))
    with subprocess.Popen(argv, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL):
        wait_for(lambda: "sleep 999" in head.run("ps", "-eo", "args").stdout, "the postinst to be stuck", TIMEOUT)
        head.kill_entered()
    stuck.unlink()

    assert state(head)[0] != "ii"
    assert answering(head) == __version__
    head.run(*QUIET, "dpkg", "--configure", "--pending")
    assert (state(head), active(head)) == (("ii", NEXT), ["active"] * 2)
    wait_for(lambda: answering(head) == NEXT, "the new version")
