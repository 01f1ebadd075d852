"""Metrics of this head's copies, and of the transfers to it."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator

from prometheus_client.metrics_core import Metric

from agent.copies.background.scrubber import Scrubber
from agent.copies.fetch.fetcher import Fetcher
from agent.copies.holders.file_view import Doubt, FileView, Holding
from agent.copies.holders.surveyor import HolderSurveyor
from agent.files.missing_files import MissingFiles
from agent.web.exposition import counter, gauge


async def copy_metrics(
    fetcher: Fetcher, scrubber: Scrubber, inventory: HolderSurveyor, missing: MissingFiles
) -> AsyncIterator[Metric]:
    """Yield the last results. A scrape neither looks into the store nor asks another head."""
    yield counter(
        "files_fetches_total", "Attempts to fetch a file from other heads, by result.", fetcher.results, "result"
    )
    yield counter("files_fetched_bytes_total", "Bytes of files received from other heads.", fetcher.received_bytes)
    yield gauge(
        "files_fetch_remaining_bytes",
        "Bytes that the running transfer still needs. 0 without one.",
        sum(one.total - one.done for one in fetcher.running.values() if one.total),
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
    yield gauge(
        "files_missing",
        "Referenced files that do not exist. `here`: on this head. `everywhere`: each other head lacks it or is down.",
        {"here": len(absent), "everywhere": sum(map(inventory.last.is_lost, absent))} if missing.is_known else {},
        "state",
    )
    copies = await asyncio.to_thread(_count_copies, inventory.last)
    yield gauge(
        "files_copies",
        "Files that objects name, by the state of this head's copy: `present`, `fetching`, `missing`, `damaged`, "
        "`unread`, `unreadable` or `disputed`.",
        None if copies is None else {state.value: copies[state] for state in (*Holding, *Doubt)},
        "state",
    )
    yield gauge(
        "files_obtainable",
        "Files that this head lacks and is not fetching, and that another head has.",
        None if copies is None else copies["obtainable"],
    )
    yield gauge(
        "files_sole",
        "Files that this head has, and that no other head which answered has. 0 on a single head.",
        None if copies is None else copies["sole"],
    )


def _count_copies(view: FileView) -> Counter[str] | None:
    """Return None on a witness, and if this head could not look into its store."""
    me = view.self_uid
    if me not in view.heads or not view.heads[me].answered:
        return None
    counts = Counter[str]({**view.inventories[me].files, **view.inventories[me].doubts}.values())
    counts["obtainable"] = sum(me in file.missing and bool(file.sources) for file in view)
    counts["sole"] = view.sole_files(me).total
    return counts
