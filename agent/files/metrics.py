"""Metrics of the file store."""

from collections.abc import AsyncIterator

from prometheus_client.metrics_core import Metric

from agent.base.clock import Clock
from agent.config import LiveConfig
from agent.files.unused.file_service import FileService
from agent.web.metrics.exposition import counter, gauge


async def file_metrics(service: FileService, live: LiveConfig, clock: Clock) -> AsyncIterator[Metric]:
    """Yield the files of this head, as of the last scan. A scrape does not start a scan."""
    scan = service.totals
    trash = service.trash
    files: dict[str, float] = {}
    sizes: dict[str, float] = {}
    if scan.last_success is not None:
        files |= {"referenced": scan.referenced, "kept": scan.kept}
        for state, counted in (("unused", scan.unused), ("unmanaged", scan.unmanaged)):
            files[state] = counted.files
            sizes[state] = counted.bytes
    if trash.disk_usage is not None:
        files["trash"], sizes["trash"] = trash.content.files, trash.content.bytes
    yield gauge(
        "files",
        "Files by state. `unmanaged`: unused, but the site's. `kept`: unreferenced, but too new or in use. "
        "The agent counts them every 10 to 30 minutes.",
        files,
        "state",
    )
    yield gauge("files_bytes", "Size of the unused and unmanaged files, and of the trash.", sizes, "state")
    yield counter("files_scans_total", "Scans by result.", {"done": scan.succeeded, "failed": scan.failed}, "result")
    yield counter("files_scan_seconds_total", "Total duration of the successful scans.", scan.seconds)
    yield gauge(
        "files_last_scan_age_seconds",
        "Time since the last successful scan.",
        None if scan.last_success is None else max(0.0, clock.monotonic() - scan.last_success),
    )
    for name, what, totals in (
        ("removed", "moved to the trash", service.removed),
        ("restored", "restored from the trash", trash.restored),
        ("purged", "deleted from the trash", trash.purger.purged),
    ):
        yield counter(f"files_{name}_total", f"Files {what}.", totals.files)
        yield counter(f"files_{name}_bytes_total", f"Size of the files {what}.", totals.bytes)
    yield gauge(
        "files_disk_used_ratio",
        "Used part of the file store's disk, from 0 to 1.",
        None if trash.disk_usage is None else trash.disk_usage / 100,
    )
    yield gauge(
        "files_disk_watermark_ratio",
        "The setting files.trash_watermark. Above it, the agent deletes trash early if it is in the way.",
        live.config.files.trash_watermark / 100,
    )
