"""Metric families of prometheus-client, and their text."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate
from typing import Any

import prometheus_client
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily
from prometheus_client.exposition import choose_encoder
from prometheus_client.metrics_core import Metric
from prometheus_client.registry import Collector
from typing_extensions import override

from agent.base.histogram import Histogram

PREFIX = "clusterware_head_"

Values = float | Mapping[Any, float] | None
"""One value, or a value for each label value (for several labels: for each tuple). None: the value is unknown."""


def encode_metrics(metrics: Sequence[Metric], accept: str) -> tuple[bytes, str]:
    """Return the text and its content type. This takes milliseconds: call it in a thread."""
    try:
        encode, content_type = choose_encoder(accept)
    except (TypeError, ValueError):  # the Accept header has an invalid version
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
