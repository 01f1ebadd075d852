"""Metrics of the findings."""

from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence

from prometheus_client.metrics_core import Metric

from agent.doctor.finding import Finding, Level
from agent.web.metrics.exposition import gauge


async def finding_metrics(read_last: Callable[[], tuple[Sequence[Finding], float]]) -> AsyncIterator[Metric]:
    """Yield the last findings and their age. A subject is no label: it may be a path, or a name that a user chose."""
    findings, age = read_last()
    counted = (one for one in findings if one.level is not Level.OK and not one.ignored)
    yield gauge(
        "findings",
        "Number of warnings and failures in `cw-headctl status` that are not ignored.",
        Counter((one.check, one.cause or "", one.level.value) for one in counted),
        "check",
        "cause",
        "level",
    )
    yield gauge("findings_age_seconds", "Time since the checks last ran, or since the start if they have not.", age)
