"""Daemons that are down while systemd reports no fault of the supervised unit."""

import pytest

from tests.support.booted.installing import answering
from tests.support.booted.unit_files import SLEEP, unit_files
from tests.support.heads import Head
from tests.support.heads.head import CONFIG, wait_for

pytestmark = pytest.mark.release


def test_a_dead_part_of_a_group_is_a_finding(head: Head) -> None:
    with unit_files(head) as units:
        group = units.run("clusterware-group", "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true")
        part = units.add("database", SLEEP, f"PartOf={group}.service")
        head.systemctl("start", part)
        units.wait_seen_up(group)
        head.systemctl("kill", "--signal=KILL", part)
        finding = units.wait_finding(group, "database (signal)")
        assert "[services] patterns" not in finding["todo"]  # The agent restarts only a part that is enabled.
        head.run("sh", "-ec", finding["command"])
        wait_for(lambda: not units.finding(group), "the start to end the finding")
        assert units.state(part) == "active"

        head.systemctl("kill", "--signal=KILL", part)
        units.wait_finding(group, part)
        head.systemctl("reset-failed", part)  # systemd unloads it.
        wait_for(lambda: not units.finding(group), "the reset to end the finding")


def test_a_part_that_fails_with_its_bound_unit_is_a_finding_unless_an_operator_stopped_that(head: Head) -> None:
    with unit_files(head) as units:
        stops_badly = f"{SLEEP}\nExecStop=/bin/false"
        group = units.run("clusterware-app", "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true")
        backend = units.add("backend", load=False)
        part = units.run("app", stops_badly, f"PartOf={group}.service\nBindsTo=backend.service\nAfter=backend.service")
        units.wait_seen_up(group)
        head.systemctl("stop", backend)
        assert (units.state(part), units.finding(group)) == ("failed", None)
        head.systemctl("start", part)
        head.systemctl("kill", "--signal=KILL", backend)
        head.run("sh", "-ec", units.wait_finding(group, "app (exit-code)", "[services] patterns")["command"])
        wait_for(lambda: not units.finding(group), "the start to end the finding")


def test_a_part_that_stops_cleanly_with_its_crashed_unit_is_a_finding_until_its_start(head: Head) -> None:
    with unit_files(head) as units:
        backend = units.add("db", load=False)
        bound = "PartOf=clusterware-web.service\nBindsTo=db.service\nAfter=db.service"
        part = units.add("web", SLEEP, bound, load=False)
        group = units.run(
            "clusterware-web", "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true", "Wants=web.service"
        )
        units.wait_seen_up(group)
        head.systemctl("stop", backend)
        assert (units.state(part), units.finding(group)) == ("inactive", None)
        head.systemctl("start", part)
        head.systemctl("kill", "--signal=KILL", backend)
        units.wait_finding(group, "web (stopped because")
        head.run("sh", "-ec", "systemctl daemon-reload; systemctl start db; systemctl stop db")
        units.restart_agent()
        head.run("sh", "-ec", units.wait_finding(group, "web (stopped because")["command"])
        wait_for(lambda: not units.finding(group), "the start to end the finding")


def test_a_daemon_that_was_skipped_for_a_late_configuration_is_a_finding(head: Head) -> None:
    with unit_files(head) as units:
        head.write("/run/late.conf", "")
        name = units.run("clusterware-late", SLEEP, "ConditionPathExists=/run/late.conf\nConditionPathExists=/etc")
        units.wait_seen_up(name)
        head.run("sh", "-ec", f"rm /run/late.conf; systemctl restart {name}; touch /run/late.conf")
        finding = units.wait_finding(name, "ConditionPathExists=/run/late.conf")
        assert "/etc" not in finding["detail"]
        head.run("cw-headctl", "services")
        head.systemctl("daemon-reload")
        units.restart_agent()
        units.wait_finding(name, "ConditionPathExists=/run/late.conf")
        head.run("sh", "-ec", finding["command"])
        assert units.finding(name) is None


def test_the_other_advice_accepts_a_standby_and_supervises_a_part(fresh) -> None:
    head = fresh()
    head.start_agent()
    with unit_files(head) as units:
        head.write("/run/primary", "")
        standby = units.run("clusterware-standby", SLEEP, "ConditionPathExists=/run/primary")
        units.wait_seen_up(standby)
        head.run("sh", "-ec", f"rm /run/primary; systemctl restart {standby}")
        head.run("cw-headctl", "status", "--ignore", units.wait_finding(standby, "ignore")["id"], check=False)
        assert "Everything is well" in head.run("cw-headctl", "status").stdout
        head.crash()
        head.power_on()
        answering(head)
        assert units.wait_finding(standby, "ignore")["ignored"]

        group = units.run("clusterware-group", "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true")
        part = units.run("database", SLEEP, f"PartOf={group}.service")
        head.systemctl("kill", "--signal=KILL", part)
        head.run("sh", "-ec", units.wait_finding(group, f"add {part} there")["command"])
        head.write(CONFIG, f"{head.path(CONFIG).read_text()}[services]\npatterns = clusterware*, {part}\n")
        head.run("cw-headctl", "setup", check=False)
        units.wait_seen_up(part)
        pid = units.pid(part)
        head.systemctl("kill", "--signal=KILL", part)
        units.wait_restarted(part, pid)
