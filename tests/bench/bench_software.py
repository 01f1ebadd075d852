"""The cost of a store of root file systems with real software: its searches, and an idle agent.

Times are CPU seconds of a real agent. The store is built in $TMPDIR, where each root takes 0.7 GiB.

The trash has a file, and `[files] keep` has a pattern. The agent's pace depends on `min_age`, and a ctime cannot be
set, so the idle time begins only when the files are that old.

The goals are 20 s for a later search, and 3 % of a core when idle.
"""

import argparse
import asyncio
import re
import signal
import statistics
import sys
import tempfile
from pathlib import Path

import aiohttp

from agent.files.search_pace import search_interval
from tests.bench.bench_search import ROUNDS, TIMEOUT, load_site, peak_memory, time_request, time_search
from tests.bench.processor_time import processor_time
from tests.bench.search.site import BINARY, Site
from tests.bench.search.stores import add_common_files, add_software_roots
from tests.bench.sizes import IS_TINY
from tests.support.agents.daemon import ROOT, Daemon, configure, started_from_tree

HOUR = 3600
TRASHED = ".trash/0001/obsolete-x7.iso"


async def count_searches(http: aiohttp.ClientSession) -> float:
    async with http.get("/metrics") as response:
        found = re.search(r'_files_scans_total\{result="done"\} (\S+)', await response.text())
    assert found, "the metrics do not count the searches"
    return float(found[1])


async def get_usage(http: aiohttp.ClientSession) -> None:
    async with http.get("/head/files/usage") as response:
        assert response.ok, await response.text()


async def measure(site: Site, agent: Daemon, idle_time: float, min_age: int) -> None:
    """Print the figures of a site."""
    connector = aiohttp.UnixConnector(str(agent.unix))
    async with aiohttp.ClientSession("http://head", connector=connector, timeout=TIMEOUT) as http:
        await load_site(site, agent, http)
        first, *others = [await time_search(site, agent, http) for _ in range(1 + ROUNDS)]
        later = statistics.median(cost.seconds for cost in others)
        usage, _ = await time_request(get_usage(http), agent, http)
        print(
            f"{len(site.needed | site.unused)} files: first {first.seconds:.1f} s, later {later:.1f} s, "
            f"with the disk usage {usage.seconds:.1f} s, peak {peak_memory(agent):.0f} MiB"
        )
        (agent.store / TRASHED).write_bytes(BINARY)
        agent.config.write_text(agent.config.read_text().replace("min_age = 1s", f"min_age = {min_age}s"))
        agent.signal(signal.SIGHUP)
        await asyncio.sleep(min_age)
        searches = await count_searches(http)
        start = processor_time(agent.process.pid)
        await asyncio.sleep(idle_time)
        share = (processor_time(agent.process.pid) - start) / idle_time
        searches = await count_searches(http) - searches
    assert (agent.store / TRASHED).exists(), "the trash was empty for a part of the idle time"
    assert searches >= idle_time // search_interval(HOUR, min_age), "the idle time has missed a periodic search"
    print(f"idle for {idle_time:g} s, {searches:g} searches: {share * HOUR:.0f} s per hour, {share:.1%} of a core")


def main() -> int:
    """Build the store, and measure a new agent on it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--roots", type=float, default=0.25 if IS_TINY else 10, help="below 1, a part of one, with all /opt"
    )
    parser.add_argument("--idle", type=float, default=0.1 if IS_TINY else HOUR, help="seconds")
    parser.add_argument("--min-age", type=int, default=1 if IS_TINY else HOUR, help="seconds, for the idle time")
    parser.add_argument("--root", type=Path, default=ROOT / "build/debian-13", help="a real root file system")
    parser.add_argument("--software", type=Path, default=ROOT / "build/software", help="it becomes /opt of each root")
    parser.add_argument("--tree", type=Path, default=ROOT, help="the source tree of the agent")
    options = parser.parse_args()
    if min(options.roots, options.idle, options.min_age) <= 0:
        parser.error("--roots, --idle and --min-age must be above 0")
    if not options.software.is_dir():
        parser.error(f"there is no directory {options.software}. `make bench` fetches the software")
    with tempfile.TemporaryDirectory() as directory:
        site = Site(Path(directory, "files"), options.root)
        add_common_files(site)
        add_software_roots(site, options.roots, options.software)
        site.write("tftpboot/pxelinux.0")
        site.write("images/rescue.golden")
        config = configure(Path(directory, "head"), "[files]\nmin_age = 1s\nkeep = tftpboot, *.golden\n")
        with started_from_tree(config, options.tree) as agent:
            assert agent.heard() == {"READY": "1"}, agent.log
            asyncio.run(measure(site, agent, options.idle, options.min_age))
    return 0


if __name__ == "__main__":
    sys.exit(main())
