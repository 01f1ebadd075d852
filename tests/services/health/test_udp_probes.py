"""Health checks over UDP against real dnsmasq and chronyd, each in a network of its own."""

import asyncio
import socket
import subprocess
from contextlib import ExitStack

import pytest

from agent.config import CheckConfig
from agent.services.health.check_state import ProbeResult
from agent.services.health.probe import HealthProbe
from agent.services.health.udp_probes import MAX_TFTP_BYTES
from tests.services.health.udp_servers import chronyd, dnsmasq
from tests.support.machine.disks import DISKS
from tests.support.machine.private_network import private_network

pytestmark = pytest.mark.release

REFUSED = ProbeResult("the connection is refused: no process listens there")


async def probe(url, timeout=60):
    return await HealthProbe(DISKS).connect(CheckConfig(**{url.partition(":")[0]: url}, timeout=timeout))


def lasting(error):
    return ProbeResult(error, restart_may_help=False)


async def until(condition):
    async with asyncio.timeout(60):
        while not await condition():  # noqa: ASYNC110
            await asyncio.sleep(0.02)


@pytest.fixture
def log(tmp_path):
    return tmp_path / "log"


@pytest.fixture
def start(log):
    """Return a function that starts a server, and waits until its port is open."""
    with private_network(["10.0.0.1"]), ExitStack() as stack:

        async def is_open(url):
            return await probe(url) != REFUSED

        async def start(argv, url):
            server = stack.enter_context(subprocess.Popen(argv, stderr=stack.enter_context(log.open("a"))))
            stack.callback(server.kill)
            await until(lambda: is_open(url))

        yield start


async def test_dns_needs_a_record_of_the_name_and_type(start):
    many = [f"--txt-record=many.cluster,{number:0200}" for number in range(9)]
    await start(dnsmasq("--cname=boot.cluster,head1.cluster", *many), "dns://127.0.0.1/head1.cluster")
    expected = {
        "dns://localhost/head1.cluster": ProbeResult(),
        "dns://[::1]:53/HEAD1.cluster.": ProbeResult(),
        "dns://10.0.0.1/boot.cluster": ProbeResult(),
        "dns://localhost/10.0.0.1": ProbeResult(),
        "dns://localhost/many.cluster?type=txt": ProbeResult(),
        "dns://localhost/head1.cluster?type=AAAA": lasting("it has no AAAA record for head1.cluster"),
        "dns://localhost/head2.cluster": lasting("it answers NXDOMAIN for head2.cluster"),
        "dns://localhost/other.invalid": lasting("it answers REFUSED for other.invalid"),
    }
    assert {url: await probe(url) for url in expected} == expected


@pytest.mark.parametrize("options", [[], ["--tftp-no-blocksize"], ["--tftp-single-port"]])
async def test_tftp_reads_files_to_their_end_so_that_the_server_logs_no_error(start, tmp_path, log, options):
    sizes = {"empty": 0, "one block": 512, "pxelinux.0": 42_000, "full blocks": 1400 * 64}
    for name, size in sizes.items():
        (tmp_path / name).write_bytes(bytes(size))
    await start(dnsmasq("--enable-tftp", f"--tftp-root={tmp_path}", *options), "dns://127.0.0.1/head1.cluster")
    urls = [f"tftp://{host}/{name}" for host in ("localhost", "[::1]:69", "10.0.0.1") for name in sizes]

    assert {url: await probe(url) for url in urls} == dict.fromkeys(urls, ProbeResult())

    async def has_logged_all():
        return log.read_text().count(": sent ") == len(urls)

    await until(has_logged_all)
    assert [line for line in log.read_text().splitlines() if "error" in line or "failed" in line] == []


async def test_tftp_tells_of_a_missing_file_and_ends_the_transfer_of_a_large_one(start, tmp_path, log):
    with (tmp_path / "initrd").open("wb") as file:
        file.truncate(100 * MAX_TFTP_BYTES)
    await start(dnsmasq("--enable-tftp", f"--tftp-root={tmp_path}"), "dns://127.0.0.1/head1.cluster")

    missing = await probe("tftp://127.0.0.1/gone")
    assert missing.error.startswith(f"TFTP error 1: file {tmp_path}/gone not found")
    assert not missing.restart_may_help
    assert await probe("tftp://127.0.0.1/initrd") == ProbeResult()

    async def is_told():
        return "the health check has read enough" in log.read_text()

    await until(is_told)


@pytest.mark.parametrize(
    ("settings", "result"), [(["local stratum 8"], ProbeResult()), ([], lasting("its clock is not synchronised"))]
)
async def test_ntp_needs_a_synchronised_server(start, tmp_path, settings, result):
    await start(chronyd(tmp_path, *settings), "ntp://[::1]")
    assert [await probe(url) for url in ("ntp://localhost", "ntp://[::1]:123", "ntp://10.0.0.1")] == [result] * 3


@pytest.mark.usefixtures("start")
async def test_a_kiss_of_death_is_not_good_and_the_answer_to_another_query_is_ignored():
    """chronyd 4.3 cannot send one."""
    loop = asyncio.get_running_loop()
    with socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as server:
        server.bind(("127.0.0.1", 123))
        result = asyncio.create_task(probe("ntp://127.0.0.1"))
        query, client = await loop.sock_recvfrom(server, 100)
        server.sendto(b"\x24\x02" + bytes(46), client)
        server.sendto(b"\xe4\x00" + bytes(10) + b"RATE" + bytes(8) + query[40:] + bytes(16), client)
        assert await result == lasting("it refuses to serve the time (kiss-of-death RATE)")


@pytest.mark.usefixtures("start")
@pytest.mark.parametrize("form", ["dns://{}:5000/head1.cluster", "tftp://{}:5000/pxelinux.0", "ntp://{}:5000"])
async def test_a_restart_may_help_a_closed_port_and_a_silent_server(form):
    assert [await probe(form.format(host)) for host in ("127.0.0.1", "[::1]", "localhost")] == [REFUSED] * 3
    with socket.socket(type=socket.SOCK_DGRAM) as silent:
        silent.bind(("127.0.0.1", 5000))
        assert await probe(form.format("localhost"), timeout=0.1) == ProbeResult(
            "no answer within 0.1 s", has_timed_out=True
        )


@pytest.mark.usefixtures("start")
async def test_a_lost_packet_is_sent_again():
    with socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as server:
        server.bind(("127.0.0.1", 69))
        result = asyncio.create_task(probe("tftp://127.0.0.1/pxelinux.0"))
        first, second = [await asyncio.get_running_loop().sock_recvfrom(server, 600) for _ in range(2)]
        server.sendto(b"\0\3\0\1content", second[1])
        assert (await result, first) == (ProbeResult(), second)
