"""Metrics of the objects, and of what uses the store's disk."""

from __future__ import annotations

from collections.abc import AsyncIterator

from msgspec.structs import asdict
from prometheus_client.metrics_core import Metric

from agent.images.usage.service import UsageService
from agent.images.usage.watch import ImageWatch
from agent.images.wire import Share
from agent.web.exposition import gauge


async def image_metrics(watch: ImageWatch, usage: UsageService) -> AsyncIterator[Metric]:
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
    shares = asdict(usage.last_usage) if usage.last_usage else {}
    yield gauge(
        "files_disk_bytes",
        "The file store's disk by use, as in `cw-headctl files usage`. The agent measures it every ten minutes.",
        {use: one.bytes if isinstance(one, Share) else one for use, one in shares.items() if use != "size"},
        "use",
    )
