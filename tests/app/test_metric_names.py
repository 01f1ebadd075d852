"""Names, labels and documentation of the metrics, and the counters that they read."""

import asyncio
import contextlib
import re

import pytest

from agent.base.errors import AgentError, Conflict, Unavailable
from agent.base.jobs.loops import Loops
from agent.ctl.cli.parser import parse_arguments
from agent.records.commit_gate import CommitGate
from agent.web.metrics.exposition import collect_metrics, encode_metrics
from tests.app.metrics_snapshot import HEADS, UNITS, all_sources
from tests.app.metrics_table import DOCUMENT, MetricRow, metrics, update_tables
from tests.support.agents.daemon import ROOT
from tests.support.fakes.clock import StillClock
from tests.support.fakes.file_service import FilesSetup, SetReferences
from tests.support.fakes.memory_files import MemoryFiles
from tests.support.machine.disks import DISKS
from tests.support.web.exposition import Scraped, rules
from tests.support.web.routes import ROUTES

LABELS = {
    *("head", "state", "standing", "description", "version", "direction", "unit", "action", "result", "engine"),
    *("route", "method", "code", "python", "cluster", "dependency", "loop", "certificate", "cause", "level"),
    *("kind", "use", "check"),
}
"""Each label has few values, and none that a client chooses."""
METRICS = [row for rows in metrics().values() for row in rows]


@pytest.mark.parametrize("metric", METRICS, ids=lambda metric: metric.name)
def test_names_follow_the_conventions_of_prometheus(metric: MetricRow) -> None:
    assert re.fullmatch(r"clusterware_head_[a-z_]+[a-z]", metric.name)
    assert metric.type != "histogram" or metric.name.endswith("_seconds")
    assert metric.help.endswith(".")
    assert set(metric.labels) <= LABELS


def test_no_two_metrics_have_the_same_name() -> None:
    assert len({metric.name for metric in METRICS}) == len(METRICS)


def test_the_document_lists_all_metrics_and_alerts() -> None:
    text = DOCUMENT.read_text()
    assert text == update_tables(text), "run: python -m tests.app.metrics_table"


async def test_commits_and_failed_commits_are_counted() -> None:
    gate = CommitGate()
    for error in (None, Conflict("exists"), Unavailable("the disk is full")):
        with contextlib.suppress(AgentError):
            async with gate.commit():
                if error is not None:
                    raise error
    assert (sum(gate.durations.counts), gate.failures) == (1, 1)


async def test_scans_and_failed_scans_are_counted() -> None:
    files, clock = MemoryFiles(), StillClock()
    for name in ("image", "unused", "open"):
        files.put(name)
    files.put("open", busy="is in use")
    references = SetReferences({"image"})
    setup = FilesSetup(files, references, clock)
    await setup.service.find_unused()
    past = setup.service.totals
    assert (past.succeeded, past.failed, past.scanned) == (1, 0, 3)
    assert (past.referenced, past.unused.files, past.unused.bytes, past.kept) == (1, 1, 4096, 1)
    assert past.last_success == clock.monotonic()
    references.away = "a head is down"
    with pytest.raises(Unavailable):
        await setup.service.find_unused()
    assert (past.succeeded, past.failed, past.unused.files) == (1, 1, 1)


async def test_removed_restored_and_purged_files_are_counted() -> None:
    files = MemoryFiles()
    for name in ("image", "kernel", "initramfs", "one"):
        files.put(name)
    setup = FilesSetup(files, SetReferences({"image", "kernel", "initramfs"}))
    await setup.service.remove()
    await setup.service.trash.measure()
    trash = setup.service.trash
    assert (setup.service.removed.files, setup.service.removed.bytes) == (1, 4096)
    assert (trash.content.files, trash.content.bytes) == (1, 4096)
    assert trash.disk_usage is not None
    await trash.restore(["one"])
    assert (trash.restored.files, trash.purger.purged.files) == (1, 0)
    await setup.service.remove()
    await trash.empty()
    assert (setup.service.removed.files, trash.purger.purged.files, trash.purger.purged.bytes) == (2, 1, 4096)


async def test_loops_count_their_failures_and_overruns() -> None:
    loop, enough = Loops(DISKS).add("scan", 0.0001), asyncio.Event()

    async def work() -> None:
        await asyncio.sleep(0.001)
        if loop.overruns >= 2:
            enough.set()
        raise Unavailable("the bus is away")

    running = asyncio.ensure_future(Loops(DISKS).run_periodically(loop, work))
    async with asyncio.timeout(5):
        await enough.wait()
    running.cancel()
    await asyncio.wait([running])
    assert loop.failures >= 2
    assert loop.overruns >= 2


def actions() -> list[str]:
    """The commands in the alerts, with `x` for each label."""
    text = " ".join(rule["action"] for rule in rules())
    return [re.sub(r"\{\{ \$labels\.\w+ \}\}", "x", found) for found in re.findall(r"`([^`]+)`", text)]


@pytest.mark.parametrize("command", sorted({one for one in actions() if one.startswith("cw-headctl")}))
def test_commands_in_alerts_exist(command: str) -> None:
    words = [word.replace("x", "x" * 32) if word == "x" else word for word in command.split()[1:]]
    assert vars(parse_arguments(words))


def test_journal_searches_in_alerts_match_log_texts() -> None:
    source = "\n".join(path.read_text() for path in (ROOT / "agent").rglob("*.py"))
    searched = [found for one in actions() for found in re.findall(r"-g '([^']+)'", one)]
    assert searched
    assert [words for words in searched if f'"{words}' not in source] == []


async def test_metrics_that_cannot_be_read_have_no_series() -> None:
    before, after = await scrape(all_sources()), await scrape(all_sources(readable=False))
    assert before.families == after.families
    for name in ("heads", "heartbeat_age_seconds", "record_info", "ready", "database_size_bytes", "database_backups"):
        assert any(found == f"clusterware_head_{name}" for found, _ in before.series), name
        assert not any(found == f"clusterware_head_{name}" for found, _ in after.series), name
    assert after.total("clusterware_head_unit_up") == before.total("clusterware_head_unit_up") == UNITS


async def test_a_scrape_has_few_series_for_each_head_service_and_route() -> None:
    series = [name for name, _ in (await scrape(all_sources())).series if name.startswith("clusterware_head_")]
    assert len(series) < 300 + 12 * HEADS + 8 * UNITS + 14 * len(ROUTES)


async def scrape(sources) -> Scraped:
    return Scraped.of(encode_metrics(await collect_metrics(sources), "")[0].decode())
