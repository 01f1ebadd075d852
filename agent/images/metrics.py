"""Metrics of the objects, and of what uses the store's disk."""

from collections.abc import AsyncIterator

from msgspec.structs import asdict
from prometheus_client.metrics_core import Metric

from agent.images.usage.store_usage import StoreUsageMeter
from agent.images.usage.watch import ImageWatch
from agent.images.wire import Share, StoreUsage
from agent.web.metrics.exposition import gauge


async def image_metrics(watch: ImageWatch, meter: StoreUsageMeter) -> AsyncIterator[Metric]:
    """Yield the last results. A scrape neither scans the store nor asks another head."""
    counts = watch.counts
    yield gauge(
        "objects",
        "Images, boot configurations and repositories, also those of the platform.",
        counts.by_kind if counts else None,
        "kind",
    )
    yield gauge(
        "images_unused", "Images that nothing boots, freezes or names as its parent.", counts.unused if counts else None
    )
    yield gauge(
        "files_disk_bytes",
        "The file store's disk by use, as in `cw-headctl files usage`. Measured every ten minutes, or less often.",
        _bytes_by_use(meter.last_usage),
        "use",
    )


def _bytes_by_use(usage: StoreUsage | None) -> dict[str, int]:
    if usage is None:
        return {}
    by_use = {}
    for use, amount in asdict(usage).items():
        if isinstance(amount, Share):
            by_use[use] = amount.bytes
        elif use != "size":  # The size is the sum of the others.
            by_use[use] = amount
    return by_use
