"""Metric families of prometheus-client, and their text."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Any, override

import prometheus_client
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector

from agent.base.errors import AgentError
from agent.base.histogram import Histogram

PREFIX = "clusterware_head_"
READ_TIMEOUT = 1.0
"""Seconds to wait for a disk or another process. After that, its metrics are missing from the answer."""

MetricSource = Callable[[], AsyncIterator[Metric]]
"""Yields the metrics of one feature. Label values never contain a secret or a client's input."""
Values = float | Mapping[Any, float] | None
"""One value, or a value for each label value (for several labels: for each tuple). None: the value is unknown."""


async def collect_metrics(sources: Sequence[MetricSource]) -> list[Metric]:
    """Read all sources at the same time."""

    async def read(source: MetricSource) -> list[Metric]:
        return [metric async for metric in source()]

    return [metric for metrics in await asyncio.gather(*map(read, sources)) for metric in metrics]


async def await_or_none[T](work: Awaitable[T]) -> T | None:
    """Return the result, or None if the work fails or takes longer than READ_TIMEOUT."""
    try:
        async with asyncio.timeout(READ_TIMEOUT):
            return await work
    except AgentError, TimeoutError:
        return None


def call_or_none[T](read: Callable[[], T]) -> T | None:
    """Return the result, or None if it cannot be read."""
    try:
        return read()
    except AgentError:
        return None


def encode_metrics(metrics: Sequence[Metric], accept: str) -> tuple[bytes, str]:
    """Return the text and its content type. This takes milliseconds: call it in a thread."""
    try:
        encode, content_type = choose_encoder(accept)
    except TypeError, ValueError:  # the Accept header has an invalid version
        encode, content_type = choose_encoder("")
    return encode(_Registry(metrics)), content_type


class _Registry(Collector):
    """The agent's metrics, and those that prometheus-client has for every process."""

    def __init__(self, metrics: Sequence[Metric]) -> None:
        self._metrics = metrics

    @override
    def collect(self) -> Iterator[Metric]:
        yield from self._metrics
        yield from prometheus_client.REGISTRY.collect()


def gauge(name: str, help_text: str, values: Values, *labels: str) -> Metric:
    """A gauge with one value, or with a value for each combination of label values."""
    return _add_values(GaugeMetricFamily(PREFIX + name, help_text, labels=labels), values)


def counter(name: str, help_text: str, values: Values, *labels: str) -> Metric:
    """A counter, with values as for a gauge."""
    return _add_values(CounterMetricFamily(PREFIX + name, help_text, labels=labels), values)


def _add_values(family: GaugeMetricFamily | CounterMetricFamily, values: Values) -> Metric:
    if isinstance(values, Mapping):
        for labels, value in values.items():
            family.add_metric((labels,) if isinstance(labels, str) else labels, value)
    elif values is not None:
        family.add_metric((), values)
    return family


def histogram(name: str, help_text: str, values: Mapping[tuple[str, ...], Histogram], *labels: str) -> Metric:
    """A histogram for each tuple of label values."""
    family = HistogramMetricFamily(PREFIX + name, help_text, labels=labels)
    for label_values, durations in values.items():
        bounds = [*map(repr, durations.bounds), "+Inf"]
        buckets = list(zip(bounds, accumulate(durations.counts), strict=True))
        family.add_metric(label_values, buckets, durations.total_seconds)
    return family
