"""Metrics of the agent itself."""

import os
import platform
from collections.abc import AsyncIterator, Callable, Sequence

from prometheus_client.metrics_core import Metric

from agent import __version__
from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.jobs.dependency import Dependency
from agent.base.jobs.loops import Loops
from agent.tls.ca_certificates import parse_cas
from agent.tls.cluster_members import ClusterMembers
from agent.tls.identity import HeadIdentity
from agent.tls.site_certificate import SiteCertificate
from agent.web.metrics.exposition import call_or_none, counter, gauge
from agent.web.routes.health import check_dependencies


async def agent_metrics(
    disks: Disks,
    uid: str,
    read_members: Callable[[], ClusterMembers],
    identity: Callable[[], HeadIdentity],
    site: SiteCertificate,
    dependencies: Sequence[Dependency],
    all_loops: Loops,
    lost_log_lines: Callable[[], int],
    clock: Clock,
) -> AsyncIterator[Metric]:
    """Yield the version, the dependencies, the periodic tasks, and the certificate."""
    ready = {one.name: problem is None for one, problem in await check_dependencies(disks, dependencies)}
    members, own = call_or_none(read_members), call_or_none(identity)
    loops, now = {loop.name: loop for loop in all_loops.all}, clock.monotonic()
    yield gauge(
        "build_info",
        "Always 1. The labels have the version of the agent and of Python.",
        {(__version__, platform.python_version()): 1},
        "version",
        "python",
    )
    yield gauge(
        "info",
        "Always 1. The labels have the uid of this head and the id of its cluster.",
        {(uid, members.cluster if members is not None else ""): 1},
        "head",
        "cluster",
    )
    yield gauge("ready", "1 if the dependency is usable, as in GET /readyz.", ready, "dependency")
    yield gauge(
        "loop_success_age_seconds",
        "Time since a periodic task last succeeded.",
        {name: max(0.0, now - loop.last_success) for name, loop in loops.items() if loop.last_success is not None},
        "loop",
    )
    yield gauge(
        "loop_failing",
        "1 if the last run of a periodic task failed, or if its next run is overdue.",
        {name: loop.failure is not None or loop.is_overdue(now) for name, loop in loops.items()},
        "loop",
    )
    yield counter(
        "loop_failures_total",
        "Failed runs of a periodic task.",
        {n: loop.failures for n, loop in loops.items()},
        "loop",
    )
    yield counter(
        "loop_overruns_total",
        "Runs of a periodic task that took longer than its interval.",
        {name: loop.overruns for name, loop in loops.items()},
        "loop",
    )
    yield counter("log_lines_lost_total", "Log lines that journald did not accept.", lost_log_lines())
    yield gauge(
        "certificate_expiry_timestamp_seconds",
        "Time at which this head's certificate, its CA, or the site's certificate for clients expires.",
        _list_expiries(own, site) if own is not None else None,
        "certificate",
    )
    yield gauge("threads", "Threads of the process.", len(os.listdir("/proc/self/task")))


def _list_expiries(own: HeadIdentity, site: SiteCertificate) -> dict[str, float]:
    """The site's certificate is as the last handshake or check of the doctor has found it."""
    ends = {"head": own.expires_at, "ca": parse_cas(own.ca_pem)[0].not_valid_after_utc, "site": site.expires_at}
    return {name: end.timestamp() for name, end in ends.items() if end}
