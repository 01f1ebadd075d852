"""How soon a set is in force, and what else a change rewrites."""

import asyncio
import os
import statistics
import tempfile
import time
from pathlib import Path

from tests.bench.sizes import IS_TINY, rounds
from tests.support.agents.daemon import configure, ready
from tests.support.waiting import wait_for
from tests.support.web.http import client

ROUNDS = rounds(10)
COUNTS = (3,) if IS_TINY else (1, 1000)
AT_ONCE = 25
"""Boot configurations that are added together. Then one round of the agent takes up many."""


def _stamps(boot: Path) -> dict[Path, int]:
    return {path: path.lstat().st_ctime_ns for path in boot.rglob("*") if path != boot / ".sets"}


async def measure(count: int, place: Path) -> None:
    """Upload new kernels to one of `count` boot configurations. An upload is verified when its answer comes."""
    boot, link = place / "boot", place / "boot/b0"
    with ready(configure(place / "head", f"[boot]\ndirectory = {boot}\n")) as head:
        async with client(head.unix) as http:
            for n in range(count):
                (head.store / f"k{n}").write_bytes(b"\0")
            bodies = [{"name": f"b{n}", "kernel": {"filename": f"k{n}"}} for n in range(count)]
            for start in range(0, count, AT_ONCE):
                await asyncio.gather(
                    *(head.answer("POST", "/bootconfigs", one) for one in bodies[start : start + AT_ONCE])
                )
            await wait_for(lambda: boot.exists() and len(os.listdir(boot)) == count + 1, seconds=120)
            before, times = _stamps(boot), []
            for _ in range(ROUNDS):
                former = link.readlink()
                kernel = os.urandom(2**20)
                async with http.put("/bootconfig/b0/kernel", data=kernel) as answer:
                    assert answer.ok, await answer.text()
                began = time.monotonic()
                await wait_for(lambda former=former: link.readlink() != former)
                times.append(time.monotonic() - began)
                assert (link / "kernel").read_bytes() == kernel, "the boot directory has another kernel"
            after = _stamps(boot)
    others = sum(before[path] != after[path] for path in before if path != link)
    assert not others, f"{others} other entries were rewritten"
    print(f"{count} boot configurations: median {statistics.median(times):.2f} s, maximum {max(times):.2f} s")


def main() -> None:
    """Measure in two sizes."""
    for count in COUNTS:
        with tempfile.TemporaryDirectory() as directory:
            asyncio.run(measure(count, Path(directory)))


if __name__ == "__main__":
    main()
