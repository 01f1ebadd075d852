"""What reports and changes cost the agent on a small and on a large site. Each image has a boot configuration.

The figures are the agent's processor time until it is idle again. The baseline is GET /images, which only reads the
records.
"""

import asyncio
import itertools
import json
import tempfile
from collections.abc import Awaitable, Callable
from pathlib import Path

from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY, rounds
from tests.support.agents.daemon import WITHOUT_SERVICES, Daemon, configure, ready

ROUNDS = rounds(5)
COUNTS = (3,) if IS_TINY else (500, 5000)
AT_ONCE = 1000
"""Images that one request loads."""
IMAGE = b"hsqs" + bytes(900)
KERNEL = bytes(0x202) + b"HdrS" + bytes(900)
PAUSE = 0.3
"""The agent is idle once it has used at most a twentieth of so many seconds."""
_numbers = itertools.count()


async def load(head: Daemon, count: int) -> None:
    """Store and register the images i0, i1, ..., and add an image without a boot configuration."""
    (head.store / "i").mkdir()
    (head.store / "vmlinuz").write_bytes(KERNEL)
    saved = await head.data("GET", "/database/records")
    for start in range(0, count, AT_ONCE):
        records = []
        for n in range(start, min(start + AT_ONCE, count)):
            (head.store / f"i/{n}.img").write_bytes(IMAGE)
            image = {"name": f"i{n}", "content": {"filename": f"i/{n}.img"}}
            bootconfig = {"name": f"b{n}", "image": f"a{n:031}", "kernel": {"filename": "vmlinuz"}}
            records.append({"kind": "image", "uid": f"a{n:031}", "body": image})
            records.append({"kind": "bootconfig", "uid": f"b{n:031}", "body": bootconfig})
        await head.data("POST", "/database/load", {"saved": saved | {"records": records}})
    await head.data("POST", "/images", {"name": "spare"})


async def wait_until_idle(head: Daemon) -> float:
    """Return the agent's processor time once it is idle."""
    for _ in range(1000):
        before = processor_time(head.process.pid)
        await asyncio.sleep(PAUSE)
        if processor_time(head.process.pid) - before < PAUSE / 20:
            return before
    raise TimeoutError("the agent stays busy")


async def cost_of(head: Daemon, work: Callable[[], Awaitable[None]], times: int = ROUNDS) -> float:
    """Return the least processor time of the work, in seconds. Periodic jobs of the agent add to some rounds."""
    readings = [await wait_until_idle(head)]
    for _ in range(times):
        await work()
        readings.append(await wait_until_idle(head))
    return min(after - before for before, after in itertools.pairwise(readings))


async def measure(head: Daemon, count: int) -> dict[str, float]:
    """Return the cost of each job, and check its answer."""

    async def list_records() -> None:
        assert len(await head.data("GET", "/images")) == count + 1

    async def show_status() -> None:
        done = await head.ctl("status")
        assert done.returncode in (0, 3), done
        assert "i/0.img" not in done.stdout, done

    async def list_images() -> None:
        done = await head.ctl("images", "--json")
        assert [image["name"] for image in json.loads(done.stdout) if not image["used_by"]] == ["spare"], done

    async def list_unused() -> None:
        assert not await head.unused()

    async def read_image() -> None:
        assert [image["name"] for image in (await head.data("GET", "/image/i1")).values()] == ["i1"]

    async def patch_image() -> None:
        await head.data("PATCH", "/image/i1", {"description": f"d{next(_numbers)}"})

    async def set_image() -> None:
        done = await head.ctl("images", "set", "i1", "--description", f"d{next(_numbers)}")
        assert done.returncode == 0, done

    costs = {"first status": await cost_of(head, show_status, times=1)}
    costs["repeated status"] = await cost_of(head, show_status)
    costs["GET /images"] = await cost_of(head, list_records)
    costs["images"] = await cost_of(head, list_images)
    costs["GET /head/files/unused"] = await cost_of(head, list_unused)
    costs["GET of one image"] = await cost_of(head, read_image)
    costs["PATCH of one image"] = await cost_of(head, patch_image)
    costs["images set"] = await cost_of(head, set_image)
    (head.store / "i/0.img").unlink()
    assert [file["filename"] for file in await head.data("GET", "/head/files/missing")] == ["i/0.img"]
    return costs


async def measure_site(count: int, place: Path) -> None:
    """Print the figures of a site with `count` images."""
    with ready(configure(place), program=WITHOUT_SERVICES) as head:
        await load(head, count)
        costs = await measure(head, count)
    for name, cost in costs.items():
        print(f"{count} images, {name}: {cost:.3f} s, ratio {cost / costs['GET /images']:.1f}")


def main() -> None:
    """Measure in two sizes."""
    for count in COUNTS:
        with tempfile.TemporaryDirectory() as directory:
            asyncio.run(measure_site(count, Path(directory)))


if __name__ == "__main__":
    main()
