"""Metrics of the boot directory."""

from collections import Counter
from collections.abc import AsyncIterator

from prometheus_client.metrics_core import Metric

from agent.base.clock import Clock
from agent.boot.directory import SetCondition, SetState
from agent.boot.keeper import INTERVAL, BootKeeper
from agent.web.metrics.exposition import gauge


async def boot_metrics(keeper: BootKeeper | None, clock: Clock) -> AsyncIterator[Metric]:
    """Yield the outcome of the last round, unless it is old. A scrape does not read the directory."""
    is_usable, counts = None, None
    if keeper and not keeper.is_witness():
        last = keeper.last
        is_usable = bool(last and last.is_usable and clock.monotonic() - last.time < 3 * INTERVAL)
        if last and is_usable:
            counts = Counter({"current": 0, "former": 0, "unverified": 0, "none": 0})
            counts.update(map(_label_state, last.update.states))
    yield gauge(
        "boot_directory_ok",
        "1 if the boot directory was brought up to date in the last 30 s. No value without `[boot] directory`.",
        None if is_usable is None else int(is_usable),
    )
    yield gauge(
        "boot_sets",
        "Boot configurations with a kernel, by the complete boot set that this head serves: "
        "`current`, `former`, `unverified` or `none`.",
        counts,
        "state",
    )


def _label_state(state: SetState) -> str:
    match state.condition:
        case SetCondition.WHOLE:
            return "former" if state.problem else "current"
        case SetCondition.UNVERIFIED:
            return "unverified"
        case SetCondition.FAULTY | SetCondition.ABSENT:
            return "none"
