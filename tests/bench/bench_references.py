"""The cost of a search with many URLs, objects or nodes, or a large text: `python -m tests.bench.bench_references`.

Each case has an agent of its own. Time is that of the agent's processors, memory the rise of its peak.
"""

from __future__ import annotations

import asyncio
import json
import random
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.bench.processor_time import processor_time
from tests.support.agents.daemon import configure, ready

Case = tuple[list[tuple[str, dict[str, Any]]], dict[str, bytes]]
"""The path and the body of each object, and the files."""
BINARY = b"\0"
SETTLING_TIME = 3.0
"""Seconds. The agent does not cache the text of a file that has only just changed."""
KICKSTART = """\
text
lang en_US.UTF-8
network --bootproto=static --ip=10.1.{high}.{low} --netmask=255.255.0.0 --hostname=node{number}
rootpw --iscrypted $6$Zk3x$Jq0.8hT/w1AbCdEfGhIjKlMnOpQrStUv
liveimg --url=http://head1/store/images/compute.squashfs
part /boot --size=1024 --fstype=xfs
part / --size=20480 --grow --fstype=xfs
%post --log=/root/ks-post.log
echo "node{number} was installed on $(date)" >> /etc/motd
for disk in /dev/sd?; do echo "found $disk" >> "$log"; done
sed -i 's/^#PermitRootLogin .*/PermitRootLogin yes/' /etc/ssh/sshd_config
systemctl enable slurmd munge chronyd
%end
"""


def many_urls(count: int) -> Case:
    """One repository, and 20 files."""
    urls = [f"http://mirror/pub/site/repo{number}/$releasever/$basearch/os" for number in range(count)]
    return [("/repos", {"name": "many", "urls": urls})], {f"{number}.img": BINARY for number in range(20)}


def many_objects(count: int) -> Case:
    """Objects with `$releasever` or `${mac}`, and two files for each, of which one is referenced."""
    objects, files = [], []
    for n in range(count):
        if n % 2:
            objects.append(("/repos", {"name": f"r{n}", "urls": [f"http://head1/pub/el$releasever/repo{n}"]}))
            files.append(f"el9/repo{n}/a.rpm")
        else:
            objects.append(("/bootconfigs", {"name": f"b{n}", "cmdline": f"root=http://head1/n/${{mac}}/root{n}.img"}))
            files.append(f"n/aa-bb/root{n}.img")
        files.append(f"old/{n}.iso")
    return objects, dict.fromkeys(files, BINARY)


def many_nodes(count: int) -> Case:
    """Each node has a kickstart file of its own, and an old log."""
    files = {"images/compute.squashfs": BINARY}
    for number in range(count):
        files[f"ks/node{number}.ks"] = KICKSTART.format(number=number, high=number // 250, low=number % 250).encode()
        files[f"logs/node{number}-install.log"] = b"Installation complete\n"
    return [("/bootconfigs", {"name": "nodes", "cmdline": "inst.ks=http://head1/store/ks/${hostname}.ks"})], files


def many_menus(count: int) -> Case:
    """Each node has a menu, named by its MAC address, and a kickstart file."""
    files = {"images/compute.squashfs": BINARY}
    for number in range(count):
        mac = f"aa:bb:cc:00:{number >> 8:02x}:{number & 255:02x}"
        menu = f"label install\n  append inst.ks=http://head1/store/ks/node{number}.ks\n"
        kickstart = KICKSTART.format(number=number, high=number // 250, low=number % 250)
        files[f"pxelinux.cfg/01-{mac.replace(':', '-')}"] = menu.encode()
        files[f"ks/node{number}.ks"] = f"network --device={mac}\n{kickstart}".encode()
    return [("/bootconfigs", {"name": "nodes", "cmdline": "url=http://head1/store/pxelinux.cfg/"})], files


def minified_json(megabytes: int) -> Case:
    """A conda repository whose index is one line."""
    random_bytes = random.Random(1).randbytes
    packages = {
        f"pkg{number}-1.{number % 9}-py311_0.conda": {
            "depends": ["python >=3.11", "libgcc-ng >=12"],
            "license": "MIT",
            "name": f"pkg{number}",
            "md5": random_bytes(16).hex(),
            "sha256": random_bytes(32).hex(),
            "size": number * 997,
            "summary": "x" if number % 100 else 'a "x" 100%25 café a+b',
        }
        for number in range(4000 * megabytes)
    }
    index = json.dumps({"packages": packages}, separators=(",", ":")).encode()
    return [("/repos", {"name": "conda", "urls": ["http://head1/store/conda/"]})], {"conda/repodata.json": index}


def _usage(pid: int) -> tuple[float, float]:
    """Return the seconds of processor time, and the peak of the memory in MiB."""
    peak = Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]
    return processor_time(pid), int(peak) / 1024


async def measure(title: str, case: Case, directory: Path) -> None:
    """Print the cost of the first search, and of a later one."""
    objects, files = case
    with ready(configure(directory, "[files]\nmin_age = 1s\n")) as head:
        for path, body in objects:
            await head.answer("POST", path, body)
        for name, content in files.items():
            (head.store / name).parent.mkdir(parents=True, exist_ok=True)
            (head.store / name).write_bytes(content)
        await asyncio.sleep(SETTLING_TIME)
        pid = head.process.pid
        await asyncio.to_thread(Path(f"/proc/{pid}/clear_refs").write_text, "5")
        before = _usage(pid)
        await head.unused()
        seconds, memory = (after - start for start, after in zip(before, _usage(pid), strict=True))
        start = processor_time(pid)
        await head.unused()
        later = processor_time(pid) - start
        print(f"{title}: first {seconds:.2f} s, +{memory:.0f} MiB, later {later:.2f} s", flush=True)


def main() -> None:
    """Measure each case in two sizes."""
    sizes: dict[Callable[[int], Case], tuple[int, int]] = {
        many_urls: (1200, 12_000),
        many_objects: (500, 5000),
        many_nodes: (1000, 10_000),
        many_menus: (1000, 10_000),
        minified_json: (1, 10),
    }
    for build, counts in sizes.items():
        for count in counts:
            with tempfile.TemporaryDirectory() as directory:
                asyncio.run(measure(f"{build.__name__} {count}", build(count), Path(directory)))


if __name__ == "__main__":
    main()
