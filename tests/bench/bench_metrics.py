"""GET /metrics of a head among fifteen, with sixty services and every route in use: what a scrape costs.

The baseline is prometheus-client writing as many series that it has been handed ready. Nothing here waits for a disk.
"""

from __future__ import annotations

import asyncio
import statistics
import time
from collections.abc import Callable

from prometheus_client import CollectorRegistry, Gauge, generate_latest

from agent.web.exposition import collect_metrics, encode_metrics
from tests.app.metrics_snapshot import HEADS, UNITS, all_sources
from tests.support.web.routes import ROUTES

ROUNDS = 200


def timed(work: Callable[[], object]) -> float:
    """Milliseconds that it takes, the median of many times."""
    took = []
    for _ in range(ROUNDS):
        began = time.perf_counter()
        work()
        took.append(1e3 * (time.perf_counter() - began))
    return statistics.median(took)


def main() -> None:
    """Print the figures and their ratio."""
    sources, loop = all_sources(), asyncio.new_event_loop()

    def collect():
        return loop.run_until_complete(collect_metrics(sources))

    text, _ = encode_metrics(collect(), "")
    series = sum(not line.startswith(b"#") for line in text.splitlines())
    registry = CollectorRegistry()
    gauge = Gauge("baseline", "Baseline.", ["one", "other"], registry=registry)
    for number in range(series):
        gauge.labels("clusterware", str(number)).set(1.0)
    plain = timed(lambda: generate_latest(registry))
    ours = timed(lambda: encode_metrics(collect(), ""))
    print(
        f"GET /metrics with {HEADS} heads, {UNITS} services, {len(ROUTES)} routes: {series} series, {len(text)} bytes"
    )
    print(f"  prometheus-client alone {plain:.1f} ms, agent {ours:.1f} ms, ratio {ours / plain:.2f}")
    print(f"  on the event loop {timed(collect):.2f} ms (goal: a few)")


if __name__ == "__main__":
    main()
