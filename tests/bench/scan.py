"""Finding the unused files of a large store: `python -m tests.bench.scan [FILES [ROUNDS [DIRECTORY]]]`.

The baseline is what an administrator would type, see `BASELINE`. One file in a hundred is unreferenced.
Rounds alternate with the baseline, and medians are compared. Each layout is measured in a process of its
own: memory is how much the first run raises its peak. Lag is how late a loop that sleeps for 1 ms wakes
up. It is measured in further runs, since such a loop slows them down.
"""

from __future__ import annotations

import asyncio
import hashlib
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import structlog

from agent.base.clock import SystemClock
from agent.config import Config, FilesConfig, LiveConfig
from agent.files.disk.local_store import LocalFileStore
from agent.files.references.roots.record_objects import RecordObjects
from agent.files.references.service import References
from agent.files.unused.finder import UnusedFileFinder
from agent.images.objects.record_collections import object_records
from agent.records.record import Kind
from agent.records.sqlite.store import SqliteStore
from tests.support.fakes.memory_state import MemoryState
from tests.support.machine.disks import DISKS

BASELINE = r"find {root} -type f -mmin +60 -printf '%P\n' | sort | comm -23 - {references}"
RATIOS = {"flat": 1.3, "cas": 1.3, "site": 1.0}
"""The layouts, each with its goal in times of the baseline.

One repository names a mirror by its URL. `flat` has the mirror's files in one directory, `cas` in 65,536 directories by
the beginning of their names. `site` is a store as sites have it: `IMAGES` images, and a mirror with a third of FILES.
"""
IMAGES = 500
LAG, MEMORY = 10.0, 80.0
"""The other goals: milliseconds (p99), MiB."""
AGE = 7200
"""Seconds since the files were written."""


async def prepare_site(packages: int, directory: Path) -> None:
    """Make the layout `site`. The images are sparse files."""
    mirror = "repos/rocky/9/x86_64"
    images = [f"images/node-{n}.squashfs" for n in range(IMAGES + IMAGES // 100)]
    others = [f"{mirror}/Packages/{chr(97 + n % 26)}/package{n}-1.{n % 9}-1.el9.x86_64.rpm" for n in range(packages)]
    others += [f"{mirror}/repodata/repomd.xml", "boot/vmlinuz", "boot/initrd.img", "ks/node.ks"]
    root, written = directory / "site", time.time() - AGE
    script = b'liveimg --url=http://head1/store/images/node-0.squashfs\n%post\necho "$(date) $HOSTNAME"\n%end\n'
    for name in (*images, *others):
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(script if name.endswith(".ks") else b"\xed\xab\xee\xdb\3\0")
        if name.endswith(".squashfs"):
            os.truncate(root / name, 2**30)
        os.utime(root / name, (written, written))
    (directory / "site.list").write_text("".join(f"{name}\n" for name in sorted(images[:IMAGES] + others)))
    async with SqliteStore.open(DISKS, directory / "site.db") as database:
        objects = object_records(database)
        for n, name in enumerate(images[:IMAGES]):
            await objects[Kind.IMAGE].create({"name": f"node-{n}", "content": {"filename": name}})
        await objects[Kind.REPO].create(
            {"name": "rocky", "urls": ["http://head1/store/repos/rocky/$releasever/x86_64"]}
        )
        files = {"kernel": {"filename": "boot/vmlinuz"}, "initramfs": {"filename": "boot/initrd.img"}}
        cmdline = "inst.ks=http://head1/store/ks/node.ks"
        await objects[Kind.BOOTCONFIG].create({"name": "nodes", "image": "node-0", "cmdline": cmdline, **files})


async def prepare(layout: str, files: int, directory: Path) -> None:
    """Make the store, the list of references, and the database that has them."""
    if layout == "site":
        await prepare_site(files // 3, directory)
        return
    names = []
    for n in range(files):
        name = hashlib.sha1(str(n).encode(), usedforsecurity=False).hexdigest()
        if layout == "cas":
            name = f"{name[:2]}/{name[2:4]}/{name[4:]}"
        names.append(f"mirror/{name}" if n % 100 else name)
    for folder in {os.path.dirname(name) for name in names}:
        (directory / layout / folder).mkdir(parents=True, exist_ok=True)
    written = time.time() - AGE
    for name in names:
        (directory / layout / name).write_bytes(b"x" * 32)
        os.utime(directory / layout / name, (written, written))
    referenced = sorted(name for n, name in enumerate(names) if n % 100)
    (directory / f"{layout}.list").write_text("".join(f"{name}\n" for name in referenced))
    async with SqliteStore.open(DISKS, directory / f"{layout}.db") as database:
        await object_records(database)[Kind.REPO].create({"name": "mirror", "urls": ["http://head1/store/mirror/"]})


def baseline(root: Path) -> float:
    """How long the administrator's command takes."""
    command = BASELINE.format(root=root, references=root.with_suffix(".list"))
    started = time.perf_counter()
    subprocess.run(command, shell=True, stdout=subprocess.DEVNULL, check=True, env={**os.environ, "LC_ALL": "C"})
    return time.perf_counter() - started


def finder(database: SqliteStore, store: LocalFileStore) -> UnusedFileFinder:
    """Build the finder that GET /head/files/unused uses."""
    live, clock = LiveConfig(Config(files=FilesConfig(min_age=0.0))), SystemClock()
    objects = RecordObjects(database, live, clock, lambda: asyncio.sleep(0, result=True))
    references = References(DISKS, [objects], lambda: None, store, MemoryState(), live, clock)
    return UnusedFileFinder(store, references, live, clock)


async def find_unused(agent: UnusedFileFinder, expected: int) -> float:
    """How long the agent takes: read the names, walk, and look into each unreferenced file."""
    started = time.perf_counter()
    found = await agent.find()
    took = time.perf_counter() - started
    if len(found.unused) != expected:
        raise RuntimeError(f"found {len(found.unused)} files, expected {expected}")
    return took


async def lags(agent: UnusedFileFinder, expected: int) -> list[float]:
    """How late the event loop is during one run, in milliseconds."""
    found = []
    async with asyncio.TaskGroup() as group:
        running = group.create_task(find_unused(agent, expected))
        while not running.done():
            before = time.perf_counter()
            await asyncio.sleep(0.001)
            found.append((time.perf_counter() - before) * 1000 - 1)
    return found


def _memory(line: str) -> int:
    """A value of /proc/self/status, in KiB."""
    return int(Path("/proc/self/status").read_text().split(f"{line}:")[1].split()[0])


async def measure(layout: str, files: int, rounds: int, directory: Path) -> None:
    """Measure one layout, and print the result."""
    root = directory / layout
    expected = files - files * 99 // 100
    if layout == "site":
        files, expected = files // 3 + IMAGES, IMAGES // 100
    store = LocalFileStore(DISKS, root)
    async with SqliteStore.open(DISKS, directory / f"{layout}.db") as database:
        agent = finder(database, store)
        Path("/proc/self/clear_refs").write_text("5")
        before = _memory("VmRSS")
        await find_unused(agent, expected)
        memory = (_memory("VmHWM") - before) / 1024
        baseline(root)
        times = [(baseline(root), await find_unused(agent, expected)) for _ in range(rounds)]
        late = sorted([lag for _ in range(rounds) for lag in await lags(agent, expected)])
    store.close()
    typed, found = (statistics.median(column) for column in zip(*times, strict=True))
    p50, p99 = (late[int(len(late) * part)] for part in (0.5, 0.99))
    print(f"{layout}: {files} files, {expected} unreferenced; `find | sort | comm` takes {typed:.2f} s")
    print(f"  the agent: {found / typed:.2f} times as long (goal {RATIOS[layout]:g})")
    print(f"  memory: +{memory:.0f} MiB (goal {MEMORY:g})")
    print(f"  loop lag: p50 {p50:.1f}, p99 {p99:.1f}, max {late[-1]:.1f} ms (goal p99 {LAG:g})", flush=True)


def main() -> None:
    """All layouts, one after the other, in a directory that is removed afterwards."""
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger("warning"))
    if sys.argv[1:2] == ["--measure"]:
        asyncio.run(measure(sys.argv[2], int(sys.argv[3]), int(sys.argv[4]), Path(sys.argv[5])))
        return
    files = int(sys.argv[1]) if len(sys.argv) > 1 else 300_000
    rounds = int(sys.argv[2]) if len(sys.argv) > 2 else 5
    directory = Path(tempfile.mkdtemp(prefix="scan-", dir=sys.argv[3] if len(sys.argv) > 3 else None))
    try:
        for layout in RATIOS:
            asyncio.run(prepare(layout, files, directory))
            time.sleep(2)  # The agent does not trust the times of younger files, and reads them at each search.
            command = [sys.executable, "-m", "tests.bench.scan", "--measure"]
            subprocess.run([*command, layout, str(files), str(rounds), str(directory)], check=True)
    finally:
        shutil.rmtree(directory)


if __name__ == "__main__":
    main()
