"""Metrics of an installed agent."""

import pytest

from tests.support.heads import Head
from tests.support.heads.head import SOCKET, wait_for
from tests.support.web.exposition import Scraped

pytestmark = pytest.mark.release

DNS = "clusterware-dns"


def scrape(head: Head) -> str:
    return head.run("curl", "-sf", "--unix-socket", SOCKET, "http://head/metrics").stdout


def test_metrics_match_the_list_of_services(head: Head) -> None:
    before = Scraped.of(scrape(head))
    rows = {row["name"]: row for row in head.api("GET", "/head/services").data}
    assert before.labels("clusterware_head_unit_up", "unit") == rows.keys()
    for name, row in rows.items():
        assert before.value("clusterware_head_unit_up", unit=name) == (row["status"] == "up")
        assert before.value("clusterware_head_unit_state", unit=name, state=row["active_state"]) == 1
    assert head.api("POST", "/head/services", {"status": "restart", "services": [DNS]}).status == 200
    actions = "clusterware_head_unit_actions_total"
    labels = {"action": "restart", "result": "done"}
    assert Scraped.of(scrape(head)).total(actions, **labels) == before.total(actions, **labels) + 1


def test_restarts_by_systemd_are_counted(head: Head) -> None:
    restarts = "clusterware_head_unit_restarts_total"
    before = Scraped.of(scrape(head)).value(restarts, unit=DNS)
    head.systemctl("kill", "--signal=KILL", DNS)
    wait_for(lambda: Scraped.of(scrape(head)).value(restarts, unit=DNS) > before, "it to be restarted")
    states = "clusterware_head_unit_state"
    # It is already up while it is activating.
    wait_for(lambda: Scraped.of(scrape(head)).total(states, unit=DNS, state="active"), "it to be active")
    after = Scraped.of(scrape(head))
    assert after.value("clusterware_head_unit_up", unit=DNS) == 1
    output = {dict(has)["state"] for name, has in after.series if name == states and ("unit", DNS) in has}
    assert output == {"active"}


def test_process_metrics_work_in_the_sandbox(head: Head) -> None:

    seen = Scraped.of(scrape(head))
    assert seen.value("process_resident_memory_bytes") > 10e6
    assert 0 < seen.value("process_open_fds") < seen.value("process_max_fds")
    assert seen.value("clusterware_head_threads") >= 1
    assert seen.labels("clusterware_head_ready", "dependency") >= {"systemd", "database", "files"}
    assert seen.total("clusterware_head_log_lines_lost_total") == 0
