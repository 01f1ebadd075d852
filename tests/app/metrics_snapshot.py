"""The sources of metrics of a head with fourteen peers, sixty services, and requests on every route."""

import asyncio
from datetime import UTC, datetime
from functools import partial
from itertools import product
from types import SimpleNamespace
from typing import cast

from aiohttp import web

from agent.app.metrics import agent_metrics
from agent.base.errors import Unavailable
from agent.base.histogram import Histogram
from agent.base.jobs.dependency import Dependency
from agent.base.jobs.loops import Loops
from agent.boot.keeper import RoundResult
from agent.boot.metrics import boot_metrics
from agent.cluster.etcd_member.metrics import member_metrics
from agent.config import Config, LiveConfig
from agent.copies.holders.file_view import FileView, Holding, Inventory
from agent.copies.metrics import copy_metrics
from agent.copies.wire import HeadAnswer
from agent.database.metrics import database_metrics
from agent.doctor.finding import warning
from agent.doctor.metrics import finding_metrics
from agent.files.metrics import file_metrics
from agent.files.trash.outcomes import FileTotals
from agent.files.unused.search_totals import SearchTotals
from agent.heads.etcd_member import EtcdMemberStatus
from agent.heads.metrics import head_metrics
from agent.heartbeat.metrics import heartbeat_metrics
from agent.images.metrics import image_metrics
from agent.images.usage.watch import count_objects
from agent.images.wire import Share, StoreUsage
from agent.peers.head_status import ClusterView, HeadState, HeadStatus, QuorumState
from agent.records.commit_gate import CommitGate
from agent.records.wire import Backup
from agent.services.health.check_state import CheckState
from agent.services.metrics import service_metrics
from agent.services.state.assessment import assess
from agent.services.state.facts import ServiceFacts
from agent.services.wire import ActionStatus, ServiceAction
from agent.systemd.units import Unit
from agent.tls.certificate_authority import make_ca
from agent.tls.cluster_members import ClusterMembers, Head
from agent.web.connections.limits import ConnectionLimits
from agent.web.metrics.counters import HttpMetrics
from agent.web.metrics.exposition import MetricSource
from agent.web.metrics.families import request_metrics
from tests.support.machine.disks import DISKS
from tests.support.web.routes import ROUTES

HEADS, UNITS = 15, 60
UIDS = [f"{number:032d}" for number in range(HEADS)]


def http_metrics() -> HttpMetrics:
    """A successful and a failed request on each route."""
    counted = HttpMetrics()
    counted.denials["permission"] = 1
    for route in ROUTES:
        for status in (200, 503):
            request = SimpleNamespace(method=route.method, content=SimpleNamespace(total_bytes=0))
            counted.observe(route.path, cast("web.BaseRequest", request), web.Response(status=status), 0.002)
    return counted


def metric_sources(*, readable=True) -> dict[str, list[MetricSource]]:
    """The sources by section of the manual, with a sample of each metric. If not `readable`, the database is away."""

    def read(value):
        if not readable:
            raise Unavailable("the database is away")
        return value

    async def fetch(value):
        return read(value)

    loops, clock = Loops(DISKS), SimpleNamespace(monotonic=lambda: 1.0)
    for number in range(12):
        loops.add(f"loop {number}", 5.0).record_run(0.0)
    units = [Unit(f"clusterware-{n}.service", active_state="active", file_state="enabled") for n in range(UNITS)]
    supervisor = SimpleNamespace(
        units=units,
        problem=None,
        table=SimpleNamespace(units=[unit.name for unit in units], wait_until_current=partial(asyncio.sleep, 0)),
        states=SimpleNamespace(
            assess=lambda unit: assess(ServiceFacts(unit, crash_loop=True)), find_trigger_problems=dict
        ),
        restarter=SimpleNamespace(
            restart_counts={}, reached_limit=lambda _: False, pauses=SimpleNamespace(reason=lambda _: "")
        ),
        action_runner=SimpleNamespace(result_counts=dict.fromkeys(product(ServiceAction, ActionStatus), 1)),
    )
    checker = SimpleNamespace(state=lambda _: CheckState(since=0, started_at=0.0))
    files = SimpleNamespace(
        totals=SearchTotals(succeeded=1, last_success=0.0),
        removed=FileTotals(),
        trash=SimpleNamespace(
            disk_usage=50.0, content=FileTotals(), restored=FileTotals(), purger=SimpleNamespace(purged=FileTotals())
        ),
    )
    watch = SimpleNamespace(counts=count_objects((), 0))
    usage = SimpleNamespace(last_usage=StoreUsage(*[Share(1, 100)] * 5, other=100, free=400, size=1000))
    inventories = dict.fromkeys(UIDS, Inventory({"a": Holding.PRESENT}))
    surveyor = SimpleNamespace(
        last=FileView(UIDS[0], ["a"], dict.fromkeys(UIDS, HeadAnswer("", answered=True)), inventories)
    )
    reader = SimpleNamespace(oldest_check_age=100.0, verify_interval=2592000.0)
    fetcher = SimpleNamespace(running={}, results={"done": 1, "failed": 0}, received_bytes=100)
    keeper = SimpleNamespace(is_witness=bool, last=RoundResult(0.0))
    records = {uid: Head(ssh_public="", description="a head", version="0.2.0") for uid in UIDS}
    members = partial(read, ClusterMembers("c" * 32, UIDS[0], records, {}, 1))
    statuses = dict.fromkeys(UIDS, HeadStatus(HeadState.UP, heard_by=dict.fromkeys(UIDS, 0.5)))
    view = ClusterView(QuorumState.MAJORITY, "agreed", statuses)
    heads = SimpleNamespace(self_uid=UIDS[0], cluster_view=partial(read, view))
    heartbeat = SimpleNamespace(
        connection_count=HEADS - 1, round_trips=lambda: dict.fromkeys(UIDS[1:], 0.0003), tick_lag=Histogram((0.1, 1.0))
    )
    store = SimpleNamespace(backend="etcd", problem=None, revision=1, staleness=None, size=partial(fetch, 10_000_000))
    backups = SimpleNamespace(list_backups=partial(fetch, [Backup("daily", 1000, "2026-01-31T12:00:00.000Z", "")]))
    etcd = partial(fetch, [EtcdMemberStatus(uid, "", healthy=True) for uid in UIDS[:5]])
    own = SimpleNamespace(ca_pem=make_ca("a" * 32).certificate_pem, expires_at=datetime(2030, 1, 1, tzinfo=UTC))
    site = SimpleNamespace(expires_at=datetime(2027, 4, 1, tzinfo=UTC))
    names = ("systemd", "database", "database member", "files", "certificate", "cluster") if readable else ()
    dependencies = [Dependency(name, partial(fetch, None)) for name in names]
    return {
        "Heads": [
            partial(head_metrics, heads, members),
            partial(
                heartbeat_metrics,
                heartbeat,
                UIDS[1:],
                SimpleNamespace(count_recent=lambda: dict.fromkeys(UIDS, 0)),
                SimpleNamespace(judge_all=lambda: dict.fromkeys(UIDS[1:], False)),
            ),
        ],
        "Services": [partial(service_metrics, supervisor, checker)],
        "Files": [partial(file_metrics, files, LiveConfig(Config()), clock)],
        "Images": [
            partial(image_metrics, watch, usage),
            partial(copy_metrics, fetcher, reader, surveyor, SimpleNamespace(on_this_head=("a",), is_known=True)),
            partial(boot_metrics, keeper, clock),
        ],
        "Database": [
            partial(database_metrics, store, CommitGate(), backups),
            partial(member_metrics, etcd, lambda: True),
        ],
        "HTTP": [partial(request_metrics, http_metrics(), ConnectionLimits(), ())],
        "The agent": [
            partial(agent_metrics, DISKS, UIDS[0], members, partial(read, own), site, dependencies, loops, int, clock),
            partial(
                finding_metrics, lambda: ([warning("disk", "file store", "", None, cause="disk-nearly-full")], 1.0)
            ),
        ],
    }


def all_sources(*, readable=True) -> list[MetricSource]:
    """The sources of all sections."""
    return [source for sources in metric_sources(readable=readable).values() for source in sources]
