"""A head must keep running while nodes would lose a boot set or a service with it."""

from datetime import UTC, datetime, timedelta

import pytest
from msgspec.structs import replace

from agent.base.host.names import ETCD_COPY_UNIT, ETCD_UNIT, SERVICE_UNIT
from agent.base.text.formatting import rfc3339
from agent.boot.wire import SetHeads
from agent.cluster.last_provider import HeadServices, find_last_boot_set, find_last_service
from agent.services.state.facts import ServiceFacts
from agent.services.state.row import to_service
from agent.services.wire import ServiceState
from tests.support.ctl.running import unit

A = "a" * 32
B = "b" * 32
C = "c" * 32
NOW = datetime(2027, 1, 1, tzinfo=UTC)


def row(**fields):
    return to_service(ServiceFacts(unit("dhcpd", **fields)))


def crashing(seconds, active_state="active"):
    since = rfc3339(NOW - timedelta(seconds=seconds))
    return replace(READY, state=ServiceState.CRASHING, active_state=active_state, since=since)


DOWN = {"active_state": "inactive", "sub_state": "dead", "main_pid": 0}
READY = row()
FAILED = row(active_state="failed", sub_state="failed", main_pid=0, result="exit-code")
QUEUED = row(**DOWN, job_id=7)
IDLE = replace(READY, state=ServiceState.IDLE, should_run=False)
JOB = replace(IDLE, type="oneshot")
CASES = {
    "failed": (READY, [FAILED], True),
    "stopped": (READY, [row(**DOWN)], True),
    "queued": (READY, [QUEUED], True),
    "unhealthy": (READY, [replace(READY, state=ServiceState.UNHEALTHY)], True),
    "on demand here": (IDLE, [FAILED], True),
    "a one-shot that stays active": (row(type="oneshot", sub_state="exited", main_pid=0), [QUEUED], True),
    "just restarted there": (READY, [crashing(29)], True),
    "long between restarts there": (READY, [crashing(300, "activating")], True),
    "repaired here": (crashing(30), [FAILED], True),
    "repaired there": (READY, [crashing(30)], False),
    "just restarted here": (crashing(29), [FAILED], False),
    "a third works": (READY, [FAILED, READY], False),
    "on demand on a third": (READY, [FAILED, IDLE], False),
    "unchecked there": (READY, [replace(READY, state=ServiceState.UNCHECKED)], False),
    "down everywhere": (FAILED, [FAILED], False),
    "disabled": (READY, [row(**DOWN, file_state="disabled")], False),
    "skipped": (READY, [row(**DOWN, condition_met=False)], False),
    "a one-shot that has not run": (READY, [row(**DOWN, type="oneshot")], False),
    "the job of a timer runs there": (JOB, [replace(QUEUED, type="oneshot")], False),
    "another service": (READY, [replace(FAILED, unit="tftp.service")], False),
    **{
        name: (replace(READY, unit=name), [replace(FAILED, unit=name)], False)
        for name in (SERVICE_UNIT, ETCD_UNIT, ETCD_COPY_UNIT)
    },
}


@pytest.mark.parametrize(("own", "others", "is_held"), CASES.values(), ids=CASES)
def test_only_the_last_working_instance_of_a_shared_service_holds_its_head(own, others, is_held):
    heads = {uid: HeadServices([service], NOW) for uid, service in zip((A, B, C), (own, *others), strict=False)}
    assert (find_last_service(A, heads) is not None) == is_held


def test_uptime_counts_by_the_clock_of_the_head_that_runs_the_service():
    heads = {A: HeadServices([READY], NOW + timedelta(hours=1)), B: HeadServices([crashing(1)], NOW)}
    assert find_last_service(A, heads)


@pytest.mark.parametrize(
    ("in_force", "behind", "is_held"),
    [([A], [B], True), ([A], [], False), ([A, C], [B], False), ([B], [A], False), ([], [A, B], False)],
)
def test_only_the_last_head_with_a_shared_boot_set_is_held(in_force, behind, is_held):
    boot_set = SetHeads("1" * 32, "gpu", None, is_refused=False, in_force=in_force, behind={}, awaiting=[])
    boot_set.behind.update(dict.fromkeys(behind, "its image is missing"))
    assert (find_last_boot_set(A, [boot_set]) is not None) == is_held
