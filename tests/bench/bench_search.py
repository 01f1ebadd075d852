"""The cost of the search for unused files, seen from outside: a real agent, its API, and /proc.

Each store gets a new agent, and each answer is checked. Times are CPU seconds. The stores are built in $TMPDIR.

The goals are a later search within 6 s and 400 MiB, and a stall of less than a second.
"""

import argparse
import asyncio
import itertools
import os
import resource
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Coroutine
from pathlib import Path
from typing import Any, NamedTuple

import aiohttp

from tests.bench.processor_time import processor_time
from tests.bench.search.large_requests import REQUESTS
from tests.bench.search.site import Site
from tests.bench.search.stores import REQUEST_STORES, STORES, add_common_files
from tests.bench.sizes import IS_TINY, rounds
from tests.support.agents.daemon import ROOT, Daemon, configure, started_from_tree

ROUNDS = rounds(3)
BASELINE = r"""find "$0" -type f -mmin +0.01 -printf '%P\n' | sort | comm -23 - "$1" """
MEMORY_MAX = 1536
"""MiB, as in the unit. Above it, systemd would kill the agent."""
TIMEOUT = aiohttp.ClientTimeout(total=600)
SETTLING_TIME = 3.0
"""Seconds. A younger file is not unused, and the agent does not cache its text."""
PROBE_INTERVAL = 0.1
ALL_STORES = STORES | REQUEST_STORES


class SearchCost(NamedTuple):
    seconds: float
    stall: float
    """The most CPU time that the agent spent while one GET /healthz waited. So other load does not count."""


def peak_memory(agent: Daemon) -> float:
    """Return the largest resident set of the agent so far, in MiB."""
    return int(Path(f"/proc/{agent.process.pid}/status").read_text().split("VmHWM:")[1].split()[0]) / 1024


def time_baseline(site: Site, store: Path) -> float:
    """Return the CPU time of `find | sort | comm`, which is given the list of needed files."""
    needed = store.with_name("needed")
    needed.write_bytes(b"".join(name + b"\n" for name in sorted(map(os.fsencode, site.needed))))
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    found = subprocess.check_output(["sh", "-c", BASELINE, store, needed], env={**os.environ, "LC_ALL": "C"}, text=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    listed = {name for name in found.splitlines() if not name.startswith(".")}  # Those are the agent's own.
    assert listed == site.unused, "the baseline has a wrong answer"
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


async def get_unused(http: aiohttp.ClientSession) -> dict[str, Any]:
    async with http.get("/head/files/unused") as response:
        return await response.json()


async def time_search(site: Site, agent: Daemon, http: aiohttp.ClientSession) -> SearchCost:
    """Search once, and check the answer."""
    cost, answer = await time_request(get_unused(http), agent, http)
    site.check(answer)
    return cost


async def time_request(
    request: Coroutine[Any, Any, Any], agent: Daemon, http: aiohttp.ClientSession
) -> tuple[SearchCost, Any]:
    """Return the cost of a request, and its answer."""
    pid = agent.process.pid
    start = processor_time(pid)
    stall = 0.0
    search = asyncio.create_task(request)
    try:
        while not search.done():
            before = processor_time(pid)
            async with http.get("/healthz") as response:
                await response.read()
            stall = max(stall, processor_time(pid) - before)
            await asyncio.wait([search], timeout=PROBE_INTERVAL)
            assert peak_memory(agent) <= MEMORY_MAX, f"the agent needs more than {MEMORY_MAX} MiB"
    finally:
        search.cancel()
    seconds = processor_time(pid) - start
    return SearchCost(seconds, stall), search.result()


async def load_site(site: Site, agent: Daemon, http: aiohttp.ClientSession) -> None:
    """Create the objects, and then move the files in. So the search at the agent's start has cached none of them."""
    for path, body in site.objects:
        async with http.post(path, json=body) as response:
            assert response.ok, await response.text()
    await get_unused(http)
    for entry in list(site.directory.iterdir()):
        entry.rename(agent.store / entry.name)
    await asyncio.sleep(SETTLING_TIME)


async def measure(site: Site, agent: Daemon) -> str:
    """Return the figures of a site, as text."""
    connector = aiohttp.UnixConnector(str(agent.unix))
    async with aiohttp.ClientSession("http://head", connector=connector, timeout=TIMEOUT) as http:
        await load_site(site, agent, http)
        costs = [await time_search(site, agent, http) for _ in range(1 + ROUNDS)]
    find = statistics.median(time_baseline(site, agent.store) for _ in range(ROUNDS))
    later = statistics.median(cost.seconds for cost in costs[1:])
    return (
        f"{len(site.needed | site.unused)} files, find {find:.3f} s, first {costs[0].seconds:.3f} s, "
        f"later {later:.3f} s, ratio {later / find:.2f}, peak {peak_memory(agent):.0f} MiB, "
        f"stall {max(cost.stall for cost in costs):.3f} s"
    )


async def measure_request(name: str, site: Site, agent: Daemon) -> str:
    """Return the figures of one of the `REQUESTS`, as text."""
    request = REQUESTS[name]
    connector = aiohttp.UnixConnector(str(agent.unix))
    async with aiohttp.ClientSession("http://head", connector=connector, timeout=TIMEOUT) as http:
        await load_site(site, agent, http)
        if request.preparation:
            async with http.request(*request.preparation) as response:
                site.check(await response.json())
        cost, answer = await time_request(request.send(agent, http), agent, http)
    request.check(site, answer)
    return (
        f"{len(site.needed | site.unused)} files, first {cost.seconds:.3f} s, "
        f"peak {peak_memory(agent):.0f} MiB, stall {cost.stall:.3f} s"
    )


def measure_store(store: str, scale: float, options: argparse.Namespace) -> str:
    """Build a store, and measure a new agent on it."""
    with tempfile.TemporaryDirectory() as directory:
        site = Site(Path(directory, "files"), options.root)
        add_common_files(site)
        for name in store.split("+"):
            ALL_STORES[name](site, scale)
        config = configure(Path(directory, "head"), "[files]\nmin_age = 1s\n")
        with started_from_tree(config, options.tree) as agent:
            assert agent.heard() == {"READY": "1"}, agent.log
            return asyncio.run(measure_request(store, site, agent) if store in REQUESTS else measure(site, agent))


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "stores",
        nargs="*",
        default=list(ALL_STORES),
        help=f"default: {' '.join(ALL_STORES)}. A+B is one store with both",
    )
    parser.add_argument(
        "--scale", nargs="+", type=float, default=[0.01] if IS_TINY else [1, 10], help="times the usual size"
    )
    parser.add_argument("--root", type=Path, default=ROOT / "build/debian-13", help="a real root file system")
    parser.add_argument("--tree", type=Path, default=ROOT, help="the source tree of the agent")
    options = parser.parse_args()
    if unknown := set("+".join(options.stores).split("+")) - ALL_STORES.keys():
        parser.error(f"there is no store {min(unknown)}. There are: {', '.join(ALL_STORES)}")
    if min(options.scale) <= 0:
        parser.error("a scale must be above 0")
    if not (options.tree / "agent").is_dir():
        parser.error(f"{options.tree} has no agent")
    return options


def main() -> int:
    """Print a line for each store and size. A store that fails has no figures, and does not stop the others."""
    options = parse_arguments()
    status = 0
    for store, scale in itertools.product(options.stores, options.scale):
        try:
            result = measure_store(store, scale, options)
        except (AssertionError, TimeoutError, aiohttp.ClientError) as err:
            result = f"FAILED: {err!r}"
            status = 1
        print(f"{store} x{scale:g}: {result}", flush=True)
    return status


if __name__ == "__main__":
    sys.exit(main())
