"""Faults that the recorder provokes, because a release stores some state only after them."""

import json
import signal
from typing import Any

from tests.support.booted.unit_files import SLEEP, UnitFiles
from tests.support.heads import Head
from tests.support.heads.cluster import STATE, Cluster, stop_with_etcd
from tests.support.heads.head import UNIT, wait_for

BOUND_SERVICE = "clusterware-bound"
CRASHES = 3
FAILED_PART = "part"
GROUP = "clusterware-group"
STOPPED_SERVICE = "clusterware-dependent"
STUCK_FILE = "of-root/stuck.iso"


def wait_for_finding(head: Head, cause: str) -> dict[str, Any]:
    """Return the first finding with this cause."""

    def find() -> list[dict[str, Any]]:
        return [finding for finding in head.api("GET", "/head/doctor").data["findings"] if finding["cause"] == cause]

    return wait_for(find, f"the finding {cause}", 60)[0]


def start_agent(head: Head) -> None:
    """Start the agent, and wait until it can write."""
    head.systemctl("start", "clusterware-head-agent.socket", UNIT)
    wait_for(lambda: "X-Stale" not in head.api("GET", "/heads").headers, "a quorum", 60)


def crash_agent(head: Head) -> None:
    """Kill the agent until it reports its head as unstable."""

    def has_saved(losses: int) -> bool:
        saved = json.loads(head.path(f"{STATE}/lost-heads.json").read_text())
        return saved["is_running"] and sum(map(len, saved["times"].values())) == losses

    for losses in range(1, CRASHES + 1):
        head.signal(signal.SIGKILL)
        wait_for(lambda losses=losses: has_saved(losses), "the next agent to count the crash", 60)
    wait_for_finding(head, "head-unstable")


def stop_required_unit(head: Head) -> None:
    """Let systemd stop a service because of another unit."""
    units = UnitFiles(head)
    units.add("required", load=False)
    units.run(STOPPED_SERVICE, unit="Requires=required.service\nAfter=required.service")
    units.wait_seen_up(STOPPED_SERVICE)
    head.systemctl("stop", "required")
    units.wait_finding(STOPPED_SERVICE, "systemd stopped it because required")


def crash_bound_unit(head: Head) -> None:
    """Kill a unit to which a service and a part of a group are bound. The part fails in its stop."""

    def has_saved_both() -> bool:
        saved = json.loads(head.path(f"{STATE}/services.json").read_text())
        stop = saved["propagated_stops"].get(f"{BOUND_SERVICE}.service")
        return bool(stop and stop["is_outage"] and saved["part_failures"])

    binding = "BindsTo=backend.service\nAfter=backend.service"
    units = UnitFiles(head)
    units.add("backend", load=False)
    units.run(GROUP, "Type=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true")
    units.run(FAILED_PART, f"{SLEEP}ExecStop=/bin/false", f"PartOf={GROUP}.service\n{binding}")
    units.run(BOUND_SERVICE, unit=binding)
    units.wait_seen_up(GROUP)
    units.wait_seen_up(BOUND_SERVICE)
    head.systemctl("kill", "--signal=KILL", "backend")
    units.wait_finding(GROUP, f"{FAILED_PART} (exit-code)")
    wait_for(has_saved_both, "the outage and the failed part to be saved", 60)


def fail_file_operations(head: Head, trashed: str) -> None:
    """Let a removal and a restore fail, in directories where the agent cannot write."""
    head.write(f"{head.store}/{STUCK_FILE}", "content of stuck.iso").parent.chmod(0o755)
    (file,) = head.path(head.store).glob(f".trash/*/{trashed}")
    file.parent.chmod(0o500)
    head.run("cw-headctl", "files", "restore", trashed, check=False)

    def have_both_failed() -> bool:
        head.api("POST", "/head/files/remove", {"filenames": [STUCK_FILE]})  # cw-headctl would only make a plan.
        return set(wait_for_finding(head, "file-operation-failed")["items"]) == {STUCK_FILE, trashed}

    wait_for(have_both_failed, "the file to be old enough for a removal")


def revert_etcd(head: Head) -> None:
    """Put older data of etcd back, so that the agent saves the overwritten records in a marked backup."""
    data = f"{STATE}/current/etcd"
    stop_with_etcd(head)
    head.run("cp", "-a", "--sparse=always", data, "/root/older-etcd")
    start_agent(head)
    assert head.api("POST", "/images", {"name": "overwritten"}).status == 201
    stop_with_etcd(head)
    head.run("sh", "-c", f"rm -r {data} && mv /root/older-etcd {data}")
    start_agent(head)
    wait_for_finding(head, "records-overwritten")


def stop_second_head(cluster: Cluster) -> str:
    """Let the second head stop cleanly. Returns the lost-heads.json of the first, once it has that stop."""
    observer, second = cluster.heads
    file = observer.path(f"{STATE}/lost-heads.json")
    cluster.settled()
    second.stop_agent()
    wait_for(lambda: json.loads(file.read_text())["first_stops"], "the stop to be saved")
    assert json.loads(file.read_text())["downtimes"]
    return file.read_text()
