"""A copy between two heads, against `curl` from nginx over TLS followed by `openssl sha256`.

    SIZE=1G ROUNDS=5 make bench BENCH=copy

The agents and nginx are processes on loopback, and all files are in $TMPDIR. Both ways run in turn, and the ratio is
that of the medians. The heads' time includes an fsync, so the baseline is also shown with one.
"""

import asyncio
import hashlib
import os
import re
import shutil
import socket
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from agent.base.disks.durable_files import fsync_path
from agent.base.text.forms import parse_size
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY, rounds
from tests.support.agents.daemon import ROOT, Daemon, configure, free_port, ready
from tests.support.etcd.members import server_certificate
from tests.support.keys.pki import authority
from tests.support.waiting import eventually, wait_for

MIB = 2**20
SIZE = MIB if IS_TINY else parse_size(os.environ.get("SIZE", "1G"))
ROUNDS = rounds(5)
NAME = "compute.squashfs"
NGINX = """\
daemon off; master_process off; pid {place}/nginx.pid;
events {{}}
http {{
    access_log off;
    client_body_temp_path {place}; proxy_temp_path {place}; fastcgi_temp_path {place};
    uwsgi_temp_path {place}; scgi_temp_path {place};
    server {{
        listen 127.0.0.1:{port} ssl;
        ssl_protocols TLSv1.3; ssl_certificate {place}/server.pem; ssl_certificate_key {place}/server.pem;
        root {root};
    }}
}}
"""


def write_file(path: Path) -> str:
    """Write SIZE bytes. Returns their SHA-256."""
    digest, block = hashlib.sha256(), os.urandom(MIB)
    with path.open("wb") as file:
        for start in range(0, SIZE, MIB):
            digest.update(piece := block[: SIZE - start])
            file.write(piece)
    fsync_path(path)
    return digest.hexdigest()


@contextmanager
def nginx(place: Path, root: Path) -> Iterator[int]:
    """nginx, which serves `root`. Yields its port. Its CA is `ca.pem` in `place`."""
    place.mkdir()
    ca, port = authority(), free_port()
    (place / "ca.pem").write_text(ca.pem)
    server_certificate(ca, ["127.0.0.1"]).write(place / "server.pem")
    (place / "nginx.conf").write_text(NGINX.format(place=place, port=port, root=root))
    program = shutil.which("nginx") or ROOT / "build/nginx"
    with subprocess.Popen([program, "-e", "stderr", "-c", place / "nginx.conf"]) as process:
        try:
            yield port
        finally:
            process.terminate()


def listens(port: int) -> bool:
    """Whether a server accepts connections."""
    with socket.socket() as sock:
        return sock.connect_ex(("127.0.0.1", port)) == 0


def baseline(place: Path, port: int, digits: str) -> tuple[float, float]:
    """Seconds for curl and openssl, without and with an fsync after them."""
    target, begun = place / NAME, time.perf_counter()
    url = f"https://127.0.0.1:{port}/{NAME}"
    subprocess.run(["curl", "-fsS", "--noproxy", "*", "--cacert", place / "ca.pem", "-o", target, url], check=True)
    assert digits in subprocess.check_output(["openssl", "sha256", target], text=True)
    checked = time.perf_counter()
    fsync_path(target)
    synced = time.perf_counter()
    target.unlink()
    return checked - begun, synced - begun


async def sync(head: Daemon, digits: str) -> float:
    """Seconds until the head has fetched, checked and renamed the file."""
    begun = time.perf_counter()
    job = await head.data("POST", "/head/files/sync")
    while job["running"]:
        job = await head.data("GET", f"/head/files/jobs/{job['id']}")
    took = time.perf_counter() - begun
    assert [(file["state"], file["action"]) for file in job["files"]] == [("intact", "fetched")], job
    with (head.store / NAME).open("rb") as file:
        assert hashlib.file_digest(file, "sha256").hexdigest() == digits, "the copy is corrupt"
    (head.store / NAME).unlink()
    return took


def peak_memory(head: Daemon) -> int:
    """The largest resident set of the agent so far, in bytes."""
    return int(re.findall(r"VmHWM:\s*(\d+)", Path(f"/proc/{head.process.pid}/status").read_text())[0]) * 1024


async def measure(directory: Path) -> None:
    """Measure and print."""
    configs = [configure(directory / f"head{number}", number=number) for number in (1, 2)]
    store, place = directory / "head1/store", directory / "nginx"
    digits = write_file(store / NAME)
    with ready(configs[0]) as source, ready(configs[1]) as target, nginx(place, store) as port:
        heads = {"source": source, "target": target}
        content = {"filename": NAME, "size": SIZE, "chksum": f"sha256:{digits}"}
        for head, other in ((source, target), (target, source)):
            await head.know(other)
            await head.data("POST", "/images", {"name": "compute", "content": content})
        for head in heads.values():
            await eventually(head.heads, lambda seen: all(one["state"] == "up" for one in seen.values()))
        await wait_for(lambda: listens(port))
        before = {name: head.memory() for name, head in heads.items()}
        spent = {name: processor_time(head.process.pid) for name, head in heads.items()}
        samples = [
            (*await asyncio.to_thread(baseline, place, port, digits), await sync(target, digits)) for _ in range(ROUNDS)
        ]
        plain, synced, own = (statistics.median(times) for times in zip(*samples, strict=True))
        ratios = sorted(one[2] / one[0] for one in samples)
        print(f"{SIZE / MIB:.0f} MiB, medians of {ROUNDS} rounds, load {os.getloadavg()[0]:.1f}")
        print(f"curl and openssl {plain:.2f} s, with fsync {synced:.2f} s; between heads {own:.2f} s")
        print(f"ratio {own / plain:.2f} (rounds: {ratios[0]:.2f} to {ratios[-1]:.2f}), with fsync {own / synced:.2f}")
        tools = os.times()
        print(f"curl and openssl: {(tools.children_user + tools.children_system) / ROUNDS:.2f} s of a core")
        for name, head in heads.items():
            more = max(0, peak_memory(head) - before[name]) / MIB
            busy = (processor_time(head.process.pid) - spent[name]) / ROUNDS
            suspect = head.log.count("Head is suspect")
            print(f"{name}: {busy:.2f} s of a core, {more:.1f} MiB more at its peak, {suspect} times `suspect`")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as temporary:
        asyncio.run(measure(Path(temporary)))
