"""Metrics of this head's copies, and of the transfers to it."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator

from prometheus_client.metrics_core import Metric

from agent.copies.background.scrubber import Scrubber
from agent.copies.fetch.fetcher import Fetcher
from agent.copies.holders.file_view import Doubt, FileView, Holding
from agent.copies.holders.surveyor import HolderSurveyor
from agent.files.missing_files import MissingFiles
from agent.web.metrics.exposition import counter, gauge


async def copy_metrics(
    fetcher: Fetcher, scrubber: Scrubber, surveyor: HolderSurveyor, missing: MissingFiles
) -> AsyncIterator[Metric]:
    """Yield the last results. A scrape neither looks into the store nor asks another head."""
    yield counter(
        "files_fetches_total", "Attempts to fetch a file from other heads, by result.", fetcher.results, "result"
    )
    yield counter("files_fetched_bytes_total", "Bytes of files received from other heads.", fetcher.received_bytes)
    yield gauge(
        "files_fetch_remaining_bytes",
        "Bytes that the running transfer still needs. 0 without one.",
        sum(progress.total - progress.done for progress in fetcher.running.values() if progress.total),
    )
    yield gauge(
        "files_oldest_check_age_seconds",
        "Time since the oldest reading of a copy that is intact. See files.verify_every.",
        scrubber.oldest_check_age,
    )
    yield gauge(
        "files_verify_interval_seconds", "The setting files.verify_every. 0 if it is off.", scrubber.verify_interval
    )
    absent = missing.on_this_head
    missing_counts = {}
    if missing.is_known:
        missing_counts = {"here": len(absent), "everywhere": sum(map(surveyor.last.is_lost, absent))}
    yield gauge(
        "files_missing",
        "Referenced files that do not exist. `here`: on this head. `everywhere`: each other head lacks it or is down.",
        missing_counts,
        "state",
    )
    counts = await asyncio.to_thread(_count_copies, surveyor.last)
    # Without a result, these gauges have no sample. A 0 would claim that all is well.
    by_state = None
    obtainable = None
    sole = None
    if counts is not None:
        by_state = {state.value: counts[state] for state in (*Holding, *Doubt)}
        obtainable = counts["obtainable"]
        sole = counts["sole"]
    yield gauge(
        "files_copies",
        "Files that objects name, by the state of this head's copy: `present`, `fetching`, `missing`, `damaged`, "
        "`unread`, `unreadable` or `disputed`.",
        by_state,
        "state",
    )
    yield gauge(
        "files_obtainable",
        "Files that this head lacks and is not fetching, and that another head has.",
        obtainable,
    )
    yield gauge(
        "files_sole",
        "Files that this head has, and that no other head which answered has. 0 on a single head.",
        sole,
    )


def _count_copies(view: FileView) -> Counter[str] | None:
    """Count this head's copies. Returns None on a witness, and if this head could not look into its store."""
    uid = view.self_uid
    if uid not in view.heads or not view.heads[uid].answered:
        return None
    inventory = view.inventories[uid]
    states: dict[str, str] = {**inventory.files, **inventory.doubts}  # A doubt replaces `present`.
    counts = Counter(states.values())
    counts["obtainable"] = sum(1 for file in view if uid in file.missing and file.sources)
    counts["sole"] = view.sole_files(uid).total
    return counts
