"""Prometheus knows what `status` knows: the findings as metrics, and their alerts."""

import pytest

from tests.support.agents.local_head import LocalHead
from tests.support.waiting import wait_for
from tests.support.web.exposition import Scraped, list_firing
from tests.support.web.http import client

pytestmark = [pytest.mark.fetched("promtool"), pytest.mark.release]


def series(name, value=1, **labels):
    return {(f"clusterware_head_{name}", frozenset(labels.items())): value}


def finding(check, cause, level="failed"):
    return series("findings", check=check, cause=cause, level=level)


def firing(*heads):
    scrapes = [Scraped({}, one | series("info", head=f"uid{n}", cluster="c")) for n, one in enumerate(heads, 1)]
    return sorted((one["alertname"].removeprefix("ClusterWare"), one.get("instance")) for one in list_firing(*scrapes))


DISK = finding("disk", "disk-full")
NO_IMAGE = finding("missing objects", "object-missing")
STOPPED = finding("services", "stopped") | series("unit_should_run", unit="nginx") | series("unit_up", 0, unit="nginx")
STORE = series("files_disk_used_ratio", 0.99) | series("files_disk_watermark_ratio", 0.9)
MEMBER = series("database_member_healthy", 0, head="x")
NAME = series("record_info", head="x", description="head3", version="")
HEAD_DOWN = series("state", head="x", state="down") | series("standing", 0, standing="minority") | MEMBER | NAME
HEAD_DOWN |= finding("heads", "head-down") | finding("database members", "member-down", "warning")
NO_QUORUM = series("database_quorum", 0) | finding("database", "no-quorum") | MEMBER
NO_SYSTEMD = series("ready", 0, dependency="systemd") | finding("systemd", "unavailable")
MAINTENANCE = series("state", head="uid1", state="maintenance")


@pytest.mark.parametrize(
    ("heads", "alerts"),
    [
        ([DISK, DISK, {}], [("CheckFailed", "h1"), ("CheckFailed", "h2")]),
        ([NO_IMAGE] * 3, [("CheckFailed", None)]),
        ([finding("trash", "trash-overdue", "warning")], [("CheckWarning", "h1")]),
        ([series("findings_age_seconds", 900), series("findings_age_seconds", 70)], [("ChecksStale", "h1")]),
        ([STOPPED], [("ServiceDown", "h1")]),
        ([STOPPED | DISK], [("CheckFailed", "h1"), ("ServiceDown", "h1")]),
        ([STOPPED, finding("services", "other")], [("CheckFailed", "h2"), ("ServiceDown", "h1")]),
        ([STORE | DISK], [("StoreFull", "h1")]),
        (
            [STORE | DISK | finding("disk", "disk-nearly-full", "warning")],
            [("CheckFailed", "h1"), ("CheckWarning", "h1"), ("StoreFull", "h1")],
        ),
        ([HEAD_DOWN, HEAD_DOWN], [("HeadDown", None)]),
        ([NO_QUORUM], [("DatabaseNoQuorum", "h1")]),
        ([NO_SYSTEMD], [("NotReady", "h1")]),
        ([DISK | MAINTENANCE], []),
    ],
)
def test_each_fault_has_one_alert(heads, alerts):
    assert firing(*heads) == alerts


@pytest.mark.parametrize("fault", [HEAD_DOWN, MEMBER | NAME, NAME | series("heartbeat_round_trip_seconds", head="x")])
def test_an_alert_about_another_head_has_its_name(fault):
    (alert,) = list_firing(Scraped({}, fault))
    assert (alert["head"], alert["name"]) == ("x", "head3")


async def test_a_scrape_starts_the_checks_and_an_ignored_finding_has_no_series(tmp_path):
    async def causes():
        async with client(head.unix) as http, http.get("/metrics") as answer:
            return Scraped.of(await answer.text()).labels("clusterware_head_findings", "cause")

    async with LocalHead(tmp_path).running() as head:
        await head.data("POST", "/images", {"name": "gpu"})
        await head.data("POST", "/bootconfigs", {"name": "nodes", "image": "gpu"})
        await head.data("DELETE", "/image/gpu")
        assert await causes() == set()
        await wait_for(lambda: head.agent.doctor.read_last()[0])
        assert "object-missing" in await causes()

        (found,) = (one for one in head.agent.doctor.read_last()[0] if one.cause == "object-missing")
        await head.data("PUT", f"/head/doctor/ignored/{found.id}")
        await wait_for(lambda: any(one.ignored for one in head.agent.doctor.read_last()[0]))
        assert "object-missing" not in await causes()
