"""The advice about an agent that crashes, followed on booted heads. The warning lasts, so they are not shared."""

import re
import signal

import pytest

from tests.support.heads.head import UNIT, wait_for

pytestmark = [pytest.mark.release, pytest.mark.rare]


def advised_command(head, text):
    """Wait for a finding with this text, and return its first command."""

    def find():
        findings = head.api("GET", "/head/doctor").data["findings"]
        return [finding["todo"] for finding in findings if text in finding["detail"]]

    return re.findall("`(.*?)`", wait_for(find, text, 60, pause=0.5)[0])[0]


def is_seen_up(observer, head):
    """After a slow start, the verdict ends before the observer calls the head up. Only a head that is up gets lost."""
    return re.findall(rf"Head is (up|suspect|down): {head.name}", observer.journal())[-1] == "up"


def test_the_advised_commands_show_the_crashes(three):
    observer, _, crashing = three.heads
    crashing.kill_for_good()
    command = advised_command(observer, "cannot be checked through its agent")
    assert "signal=KILL" in crashing.run("sh", "-c", command, check=False).stdout
    crashing.revive()

    for _ in range(2):
        three.settled()
        wait_for(lambda: is_seen_up(observer, crashing), "the observer's own opinion to be up", 60)
        before = crashing.show(UNIT, "InvocationID")
        crashing.signal(signal.SIGKILL)
        wait_for(lambda before=before: crashing.show(UNIT, "InvocationID") != before, "a new agent")
    three.settled()
    for head in (observer, crashing):
        command = advised_command(head, "3 times in the last hour")
        assert crashing.run("sh", "-c", command).stdout.count("status=9/KILL") == 3
