"""Health checks against real servers."""

import asyncio
import contextlib
import os
import ssl
from collections.abc import AsyncIterator
from datetime import timedelta
from functools import partial
from pathlib import Path

import pytest

from agent.config import CheckConfig
from agent.services.health.check_state import ProbeResult
from agent.services.health.probe import HealthProbe
from tests.support.agents.daemon import free_port
from tests.support.keys.pki import Holder, around_now, authority, certificate
from tests.support.machine.disks import DISKS
from tests.support.waiting import eventually

SHORT = 0.3


@contextlib.asynccontextmanager
async def served(answer: bytes | None, tls: ssl.SSLContext | None = None) -> AsyncIterator[int]:
    """A server on loopback that reads a request and answers this, and then closes; None: it never answers."""
    ended = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            await reader.read(1000)
            if answer is None:
                await ended.wait()
            else:
                writer.write(answer)
                await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0, ssl=tls)
    try:
        yield server.sockets[0].getsockname()[1]
    finally:
        ended.set()
        server.close()


def http(status: str) -> bytes:
    return f"HTTP/1.1 {status}\r\nLocation: http://nowhere.invalid/\r\nContent-Length: 0\r\n\r\n".encode()


@pytest.mark.parametrize(
    ("answer", "attempt"),
    [
        (http("200 OK"), ProbeResult()),
        (http("204 No Content"), ProbeResult()),
        (http("302 Found"), ProbeResult()),
        (http("404 Not Found"), ProbeResult("HTTP status 404", restart_may_help=False)),
        (http("503 Service Unavailable"), ProbeResult("HTTP status 503")),
        (b"", ProbeResult("it closes the connection without an answer")),
        (b"220 mail.example ESMTP\r\n", ProbeResult("it does not speak HTTP there", restart_may_help=False)),
        (None, ProbeResult("no answer within 0.3 s", has_timed_out=True)),
    ],
)
async def test_an_answer_over_http(answer: bytes | None, attempt: ProbeResult) -> None:
    timeout = SHORT if answer is None else 30.0
    async with served(answer) as port:
        check = CheckConfig(http=f"http://localhost:{port}/health?x=1", timeout=timeout)
        assert await HealthProbe(DISKS).connect(check) == attempt


async def test_a_service_that_accepts_connections_passes_a_tcp_check() -> None:
    async with served(None) as port:
        assert await HealthProbe(DISKS).connect(CheckConfig(tcp=f"localhost:{port}")) == ProbeResult()


@pytest.mark.parametrize("check", [{"tcp": "localhost:{}"}, {"http": "http://127.0.0.1:{}/"}])
async def test_a_port_without_a_service(check: dict[str, str]) -> None:
    target = {name: value.format(free_port()) for name, value in check.items()}
    refused = ProbeResult("the connection is refused: no process listens there")
    assert (
        await HealthProbe(DISKS).connect(CheckConfig(tcp=target.get("tcp", ""), http=target.get("http", ""))) == refused
    )


async def test_an_unresolved_name_is_no_reason_for_a_restart() -> None:
    attempt = await HealthProbe(DISKS).connect(CheckConfig(tcp="nowhere.invalid:1"))
    assert attempt.error is not None
    assert attempt.error.startswith("cannot resolve nowhere.invalid: ")
    assert not attempt.restart_may_help


async def test_a_ca_on_a_disk_that_hangs_is_an_error_and_holds_one_thread(tmp_path: Path) -> None:
    os.mkfifo(ca := tmp_path / "ca.pem")
    probe, check = HealthProbe(DISKS, 0.01), CheckConfig(http="https://127.0.0.1:1/", ca=ca)
    try:
        attempts = {await probe.connect(check) for _ in range(8)}
        await asyncio.wait_for(DISKS.system.run(int), 30)
    finally:
        writer = os.open(ca, os.O_RDWR)
        ca.unlink()
        os.close(writer)
    assert attempts == {ProbeResult(f"cannot read {ca}: its disk does not answer", restart_may_help=False)}
    await eventually(partial(read_error, probe, check), lambda found: "No such file" in found["error"])


async def read_error(probe: HealthProbe, check: CheckConfig) -> dict[str, str | None]:
    return {"error": (await probe.connect(check)).error}


def tls_of(ca: Holder, directory: Path, *, expired: bool = False, name: str = "localhost") -> ssl.SSLContext:
    """A server's end of TLS with a certificate for `name`."""
    valid = around_now(timedelta(days=-9), timedelta(days=-2)) if expired else None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate(ca, names=[name], valid=valid).write(directory / f"{name}.pem"))
    return context


@pytest.mark.parametrize(
    ("expired", "name", "trusted", "error"),
    [
        (False, "localhost", True, None),
        (False, "localhost", False, "unable to get local issuer certificate"),
        (True, "localhost", True, "certificate has expired"),
        (False, "elsewhere", True, "Hostname mismatch"),
    ],
    ids=["valid", "unknown CA", "expired", "another host's"],
)
async def test_a_certificate(tmp_path: Path, expired: object, name: str, trusted: object, error: str | None) -> None:
    ca, other = authority("a CA"), authority("another CA")
    (tmp_path / "ca.pem").write_text((ca if trusted else other).pem)
    async with served(http("200 OK"), tls_of(ca, tmp_path, expired=bool(expired), name=name)) as port:
        attempt = await HealthProbe(DISKS).connect(
            CheckConfig(http=f"https://localhost:{port}/", ca=tmp_path / "ca.pem")
        )
    if error is None:
        assert attempt == ProbeResult()
    else:
        assert error in (attempt.error or "")
        assert not attempt.restart_may_help


async def test_without_a_ca_the_systems_cas_are_trusted(tmp_path: Path) -> None:
    async with served(http("200 OK"), tls_of(authority(), tmp_path)) as port:
        attempt = await HealthProbe(DISKS).connect(CheckConfig(http=f"https://localhost:{port}/"))
    assert "its certificate is not valid here" in (attempt.error or "")


async def test_a_port_without_tls() -> None:
    async with served(http("200 OK")) as port:
        attempt = await HealthProbe(DISKS).connect(CheckConfig(http=f"https://localhost:{port}/"))
    assert "does not speak TLS" in (attempt.error or "")
    assert not attempt.restart_may_help


async def test_a_check_follows_the_file_of_its_cas(tmp_path: Path) -> None:
    old, new = authority("old"), authority("new")
    path = tmp_path / "ca.pem"
    path.write_text(old.pem)
    probe = HealthProbe(DISKS)
    async with served(http("200 OK"), tls_of(new, tmp_path)) as port:
        check = CheckConfig(http=f"https://localhost:{port}/", ca=path)
        assert (await probe.connect(check)).error is not None
        path.write_text(new.pem)
        assert await probe.connect(check) == ProbeResult()
        path.write_text(old.pem)
        assert "certificate is not valid" in (await probe.connect(check)).error


@pytest.mark.parametrize(
    ("content", "why"), [(None, "No such file or directory"), ("x", "no certificate in PEM"), ("x\0", "must be UTF-8")]
)
async def test_a_ca_that_cannot_be_read(tmp_path: Path, content: str | None, why: str) -> None:
    path = tmp_path / "ca.pem"
    if content is not None:
        path.write_text(content)
    attempt = await HealthProbe(DISKS).connect(CheckConfig(http="https://localhost:1/", ca=path))
    assert attempt.error is not None
    assert attempt.error.startswith(f"cannot read {path}: ")
    assert why in attempt.error
    assert not attempt.restart_may_help


@pytest.mark.parametrize(
    ("status", "attempt"),
    [("401 Unauthorized", ProbeResult()), ("302 Found", ProbeResult("HTTP status 302", restart_may_help=False))],
)
async def test_the_good_statuses_can_be_set(status: str, attempt: ProbeResult) -> None:
    async with served(http(status)) as port:
        check = CheckConfig(http=f"http://127.0.0.1:{port}", status=(range(200, 300), range(401, 402)))
        assert await HealthProbe(DISKS).connect(check) == attempt
