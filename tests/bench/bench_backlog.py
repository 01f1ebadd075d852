"""How fast a head fetches many small uploads, with quiet records and while an image changes twice a second.

    ROUNDS=5 make bench BENCH=backlog

The two agents are processes on loopback, each with its own database. The time runs from the first copy to the last.
"""

import asyncio
import hashlib
import itertools
import os
import statistics
import tempfile
import time
from pathlib import Path
from typing import Any, NamedTuple
from uuid import uuid4

from agent.base.checksums import Checksum
from agent.files.upload_names import upload_name
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY, rounds
from tests.support.agents.daemon import Daemon, configure, ready
from tests.support.waiting import eventually, wait_for

ROUNDS = rounds(5)
OBJECTS = 5 if IS_TINY else 2000
UPLOADS = 3 if IS_TINY else 40
UPLOAD_SIZE = 50_000
CHANGE_INTERVAL = 0.5
TIMEOUT = 300.0


class Sample(NamedTuple):
    """The seconds that the copies took, and those that the fetching head ran meanwhile."""

    took: float
    spent: float


async def add_images(head: Daemon, contents: dict[str, dict[str, Any]]) -> None:
    """Add images in one commit. `contents` is by name."""
    records = [
        {"kind": "image", "uid": uuid4().hex, "body": {"name": name, "content": content}}
        for name, content in contents.items()
    ]
    saved = await head.data("GET", "/database/records")
    await head.data("POST", "/database/load", {"saved": saved | {"records": records}})


async def keep_changing(head: Daemon) -> None:
    """Change the description of an image that has a file. Never returns."""
    for number in itertools.count():
        await head.data("PATCH", "/image/i0", {"description": str(number)})
        await asyncio.sleep(CHANGE_INTERVAL)


async def copy_uploads(source: Daemon, target: Daemon) -> Sample:
    """Give the source new uploads, and wait until the target has them."""
    contents = {}
    for _ in range(UPLOADS):
        name = f"u{uuid4().hex[:8]}"
        data = os.urandom(UPLOAD_SIZE)
        checksum = Checksum("sha256", hashlib.sha256(data).hexdigest())
        filename = upload_name(name, "content", uuid4().hex[:8], checksum)
        (source.store / filename).write_bytes(data)
        contents[name] = {"filename": filename, "size": UPLOAD_SIZE, "chksum": str(checksum)}
    copies = [target.store / content["filename"] for content in contents.values()]
    for head in (source, target):
        await add_images(head, contents)
    await wait_for(lambda: any(copy.exists() for copy in copies), seconds=TIMEOUT)
    began = time.monotonic()
    spent = processor_time(target.process.pid)
    await wait_for(lambda: all(copy.exists() for copy in copies), seconds=TIMEOUT)
    sample = Sample(time.monotonic() - began, processor_time(target.process.pid) - spent)
    for copy in copies:
        assert copy.read_bytes() == (source.store / copy.name).read_bytes(), "a copy is corrupt"
    return sample


async def measure(directory: Path) -> None:
    """Measure both cases in turn, and print the medians."""
    configs = [configure(directory / f"head{number}", number=number) for number in (1, 2)]
    samples: dict[str, list[Sample]] = {"quiet": [], "busy": []}
    with ready(configs[0]) as source, ready(configs[1]) as target:
        for head, other in ((source, target), (target, source)):
            await head.know(other)
            for number in range(OBJECTS):
                (head.store / f"{number}.img").write_bytes(b"\0")
            await add_images(head, {f"i{number}": {"filename": f"{number}.img"} for number in range(OBJECTS)})
        await eventually(target.heads, lambda seen: all(head["state"] == "up" for head in seen.values()))
        for _ in range(ROUNDS):
            samples["quiet"].append(await copy_uploads(source, target))
            async with asyncio.TaskGroup() as group:
                changes = [group.create_task(keep_changing(head)) for head in (source, target)]
                samples["busy"].append(await copy_uploads(source, target))
                for task in changes:
                    task.cancel()
    print(f"{UPLOADS} uploads among {OBJECTS} images, medians of {ROUNDS} rounds, load {os.getloadavg()[0]:.1f}")
    took = {case: statistics.median(sample.took for sample in found) for case, found in samples.items()}
    for case, found in samples.items():
        print(f"{case}: {took[case]:.2f} s, {statistics.median(sample.spent for sample in found):.2f} s of a core")
    print(f"ratio {took['busy'] / took['quiet']:.2f}")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(measure(Path(temporary)))
