"""GET /head/services: CPU for a request against a bare aiohttp handler.

Both servers run in one booted head and answer the same bytes over a Unix socket, keep-alive, in interleaved rounds;
CPU is what the scheduler counted for all threads of the process.
"""

import json
import socket
import statistics

from tests.bench.main_process import main_process
from tests.bench.processor_time import processor_time
from tests.bench.sizes import IS_TINY, rounds
from tests.demo.throwaway import furnish
from tests.support.heads import Head, Heads
from tests.support.heads.head import SOCKET, UNIT, wait_for
from tests.support.heads.layers import PYTHON

ROUNDS = rounds(9)
REQUESTS = 20 if IS_TINY else 3000
BARE_SOCKET = "/run/bare.sock"
BARE = """\
import sys
sys.path.insert(0, "/usr/lib/clusterware-head-agent/lib")
from aiohttp import web
body = open("/run/bare.json", "rb").read()
async def answer(request):
    return web.Response(body=body, content_type="application/json")
app = web.Application()
app.router.add_get("/head/services", answer)
web.run_app(app, path="/run/bare.sock", access_log=None, print=lambda _: open("/run/bare.ready", "w").close())
"""
GET = b"GET /head/services HTTP/1.1\r\nHost: head\r\n\r\n"


class Subject:
    """One server that is measured: its socket, its process, and the CPU that each round took."""

    def __init__(self, head: Head, path: str, unit: str) -> None:
        self.head, self.unit = head, unit
        self.costs: list[float] = []
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.connect(str(head.path(path)))

    def ask(self) -> bytes:
        """One request; returns the body."""
        self._socket.sendall(GET)
        data = b""
        while b"\r\n\r\n" not in data:
            data += self._receive()
        header, _, body = data.partition(b"\r\n\r\n")
        assert header.startswith(b"HTTP/1.1 200"), header
        length = int(header.lower().split(b"content-length:")[1].split(b"\r\n")[0])
        while len(body) < length:
            body += self._receive()
        return body

    def round(self) -> None:
        """Ask many times and note the CPU for each request, in microseconds."""
        before = self._cpu()
        for _ in range(REQUESTS):
            self.ask()
        self.costs.append((self._cpu() - before) / REQUESTS * 1e6)

    def close(self) -> None:
        """Hang up."""
        self._socket.close()

    def _receive(self) -> bytes:
        data = self._socket.recv(65536)
        assert data, f"{self.unit} has closed the connection"
        return data

    def _cpu(self) -> float:
        pid = main_process(self.head, self.unit)
        return processor_time(pid)


def requests(head: Head) -> None:
    """CPU for a request."""
    agent = Subject(head, SOCKET, UNIT)
    wait_for(lambda: b'"activating"' not in agent.ask(), "the agent's own row to settle")
    head.write("/run/bare.json", agent.ask())
    head.write("/run/bare.py", BARE)
    head.run("systemd-run", "--unit=bare", PYTHON, "-I", "/run/bare.py")
    wait_for(lambda: head.path("/run/bare.ready").exists(), "the bare server")
    bare = Subject(head, BARE_SOCKET, "bare.service")
    services = json.loads(bare.ask())["data"]
    assert services, "the agent lists no service"
    for number in range(ROUNDS + 1):
        for subject in (bare, agent):
            subject.round()
            if not number:  # warming up
                subject.costs.clear()
    bare_cost, agent_cost = statistics.median(bare.costs), statistics.median(agent.costs)
    names = [service["name"] for service in json.loads(agent.ask())["data"]]
    assert names == [service["name"] for service in services], "the two servers list different services"
    print(f"GET /head/services, {len(services)} services; CPU for a request, {ROUNDS} rounds:")
    print(
        f"  bare aiohttp {bare_cost:.1f} us, agent {agent_cost:.1f} us, ratio {agent_cost / bare_cost:.2f} (goal: 1.3)"
    )
    print(f"  rounds' ratios: {', '.join(f'{a / b:.2f}' for a, b in zip(agent.costs, bare.costs, strict=True))}")
    agent.close()
    bare.close()


def main() -> None:
    """Print the figures and their ratios."""
    with Heads() as heads:
        head = heads.boot("bench")
        furnish(head)
        head.start_agent()
        requests(head)


if __name__ == "__main__":
    main()
