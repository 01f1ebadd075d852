"""Services on a booted systemd."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.support.booted.unit_files import unit_files
from tests.support.heads import Head
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

NAME = "clusterware-subject"
PATH = f"/etc/systemd/system/{NAME}.service"
TEXT = """\
[Unit]
Description={description}
[Service]
ExecStart=/bin/sleep infinity
ExecReload=/bin/true
[Install]
WantedBy=multi-user.target
"""


def row(head: Head, name: str = NAME) -> dict[str, Any] | None:
    return next((r for r in head.api("GET", "/head/services").data if r["name"] == name), None)


def status(head: Head, name: str = NAME) -> str | None:
    found = row(head, name)
    return found["status"] if found else None


def act(head: Head, words: str, *names: str) -> Any:
    return head.api("POST", "/head/services", {"status": words, "services": list(names)})


@pytest.fixture
def subject(head: Head) -> Iterator[Head]:
    head.write(PATH, TEXT.format(description="Subject"))
    head.systemctl("daemon-reload")
    head.systemctl("start", NAME)
    wait_for(lambda: status(head) == "up", "the table to show it up")
    yield head
    head.systemctl("disable", "--no-reload", NAME, check=False)
    head.systemctl("stop", NAME, check=False)
    head.path(PATH).unlink(missing_ok=True)
    head.systemctl("daemon-reload")
    head.systemctl("reset-failed", check=False)
    wait_for(lambda: row(head) is None, "the table to forget it")


def test_the_list_has_all_services_without_the_helpers(head: Head) -> None:
    names = [r["name"] for r in head.api("GET", "/head/services").data]

    assert names == sorted(names)
    assert {"clusterware-dhcpd", "clusterware-worker@1", "httpd", "chronyd", "clusterware-head-agent"} <= set(names)
    own = {n for n in names if n.startswith("clusterware-head-agent")}
    assert own == {"clusterware-head-agent", "clusterware-head-agent-etcd"}
    assert not [n for n in names if n.startswith("clusterware-worker@.") or n.endswith("@")]


def test_the_list_matches_systemd_before_and_after_a_kill(subject: Head) -> None:
    found = row(subject)

    assert found is not None
    assert found["unit"] == f"{NAME}.service"
    assert found["description"] == "Subject"
    assert (found["load_state"], found["active_state"], found["sub_state"]) == ("loaded", "active", "running")
    assert found["enabled"] == "disabled"
    assert str(found["pid"]) == subject.show(NAME, "MainPID")

    subject.systemctl("kill", "--signal=KILL", NAME)

    wait_for(lambda: status(subject) == "down", "the table to show it down")
    found = row(subject)
    assert found is not None
    assert (found["active_state"], found["result"], found["pid"]) == ("failed", "signal", None)


def test_a_masked_service_stays_in_the_list(subject: Head) -> None:
    subject.path(PATH).unlink()
    subject.systemctl("mask", "--now", NAME)

    wait_for(lambda: (row(subject) or {}).get("enabled") == "masked", "the table to show it masked")
    assert status(subject) == "down"
    assert act(subject, "start", NAME).status == 502


def test_the_list_follows_changes_of_the_unit_file_by_hand(subject: Head) -> None:
    subject.write(PATH, TEXT.format(description="Edited"))
    subject.systemctl("daemon-reload")
    wait_for(lambda: (row(subject) or {}).get("description") == "Edited", "the table to show the edit")
    assert status(subject) == "up"

    subject.systemctl("enable", NAME)
    wait_for(lambda: (row(subject) or {}).get("enabled") == "enabled", "the table to show it enabled")

    subject.systemctl("disable", "--now", "--no-reload", NAME)
    subject.path(PATH).unlink()
    subject.systemctl("daemon-reload")
    wait_for(lambda: row(subject) is None, "the table to forget it")


def test_all_six_actions_work(subject: Head) -> None:
    before = row(subject)
    done = act(subject, "disable, enable,stop,start,reload,restart", NAME)

    assert done.status == 200, done.body
    assert [(a["action"], a["result"]) for a in done.data[0]["actions"]] == [
        (word, "done") for word in ("disable", "enable", "stop", "start", "reload", "restart")
    ]
    after = row(subject)
    assert before is not None
    assert after is not None
    assert (after["status"], after["enabled"]) == ("up", "enabled")
    assert after["pid"] != before["pid"]


def test_a_service_is_down_when_the_stop_returns(subject: Head) -> None:
    assert act(subject, "stop", NAME).data[0]["status"] == "down"
    assert subject.systemctl("is-active", NAME, check=False) == "inactive"
    assert status(subject) == "down"


def test_a_failed_start_is_reported(subject: Head) -> None:
    subject.write(PATH, "[Service]\nExecStart=/bin/false\nType=oneshot\n")
    subject.systemctl("daemon-reload")
    subject.systemctl("stop", NAME)

    done = act(subject, "start", NAME)

    assert done.status == 502
    assert done.data[0]["actions"][0]["result"] == "failed"


@pytest.mark.parametrize("names", [["dbus"], ["clusterware-none"], ["../x"], [], ["clusterware-head-agent-enable@x"]])
def test_unselected_services_are_refused(head: Head, names: list[str]) -> None:
    answer = act(head, "stop", "clusterware-dns", *names) if names else act(head, "stop")

    assert answer.status in (404, 422)
    assert head.systemctl("is-active", "clusterware-dns") == "active"


def _restart_dbus(head: Head) -> None:
    head.systemctl("restart", "dbus.service")


def _reexec(head: Head) -> None:
    head.systemctl("daemon-reexec")


def _restart_journald(head: Head) -> None:
    head.systemctl("restart", "systemd-journald.service")


@pytest.mark.parametrize("happening", [_restart_dbus, _reexec, _restart_journald])
def test_the_list_stays_correct_after_restarts_of_system_daemons(
    subject: Head, happening: Callable[[Head], None]
) -> None:
    def is_shown_down() -> bool:
        answer = subject.api("GET", "/head/services")
        if answer.body.get("code") == "systemd-away":  # A busy machine may need longer than the agent waits.
            return False
        return [r["status"] for r in answer.data if r["name"] == NAME] == ["down"]

    pid = subject.show(UNIT, "MainPID")
    happening(subject)

    subject.systemctl("stop", NAME)
    wait_for(is_shown_down, "the table to show it down")
    wait_for(lambda: act(subject, "start", NAME).status == 200, "actions to work again")
    assert status(subject) == "up"
    assert subject.show(UNIT, "MainPID") == pid


def test_the_agent_restarts_itself_on_request(head: Head) -> None:
    pid = head.show(UNIT, "MainPID")

    assert act(head, "restart", "clusterware-head-agent").status == 200

    wait_for(lambda: head.show(UNIT, "MainPID") not in (pid, "0"), "another process")
    assert head.api("GET", "/healthz").status == 200


def test_the_own_units_can_be_enabled_only_if_that_changes_nothing(head):
    assert act(head, "enable,start", "clusterware-head-agent", "clusterware-head-agent-etcd").status == 200
    head.systemctl("disable", UNIT)
    try:
        assert act(head, "enable", "clusterware-head-agent").status == 422
    finally:
        head.systemctl("enable", UNIT)


@pytest.mark.parametrize("word", ["stop", "disable"])
def test_the_agent_refuses_other_actions_on_itself(head: Head, word: str) -> None:
    assert act(head, word, "clusterware-head-agent").status in (409, 422)
    assert head.systemctl("is-active", UNIT) == "active"


def test_a_failed_service_is_restarted(fresh: Callable[[], Head]) -> None:
    one = fresh()
    one.write(PATH, TEXT.format(description="Subject"))
    one.systemctl("daemon-reload")
    one.systemctl("enable", "--now", NAME)
    one.start_agent("[services]\nheal_backoff = 1s\n")
    pid = one.show(NAME, "MainPID")

    one.systemctl("kill", "--signal=KILL", NAME)

    wait_for(lambda: one.show(NAME, "MainPID") not in (pid, "0"), "it to be healed")
    assert one.systemctl("is-active", NAME) == "active"
    one.systemctl("stop", NAME)
    one.systemctl("restart", UNIT)
    assert one.systemctl("is-active", NAME, check=False) == "inactive", "what an operator stopped stays stopped"


def test_one_request_acts_on_many_services(head: Head) -> None:
    with unit_files(head) as units:
        names = [units.add(f"clusterware-m{number}", load=False) for number in range(40)]
        head.systemctl("daemon-reload")

        assert act(head, "start,restart", *names).status == 200
        rows = {r["name"]: r for r in head.api("GET", "/head/services").data}
    assert all(rows[name]["status"] == "up" and rows[name]["pid"] for name in names)
