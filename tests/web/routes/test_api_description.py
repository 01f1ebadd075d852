"""GET /openapi.json as programs use it: clients are generated from it, and requests of all kinds are made of it."""

import asyncio
import re
from asyncio.subprocess import PIPE, STDOUT
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.web.routes.openapi import cached_document
from tests.support.agents.daemon import ROOT, UID, Daemon, configure, started
from tests.support.ctl.running import ctl
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.web.routes import ROUTES

pytestmark = [pytest.mark.release, pytest.mark.patient]

TOOLS = ROOT / "build/api-tools/bin"
PERMISSIONS = [f"{noun}{verb}" for noun in ("Heads", "Images", "BootConfigs", "Repos") for verb in ("Read", "Write")]

USE = """
import sys
from client import AuthenticatedClient
from client.api.head import get_heads
url, token = sys.argv[1:]
with AuthenticatedClient(url, token, verify_ssl=False) as client:
    print(*get_heads.sync(client=client).data.additional_properties)
"""


async def ran(*command: str | Path, cwd: Path) -> str:
    """The output of a program that must succeed. The fake systemd answers meanwhile."""
    process = await asyncio.create_subprocess_exec(*command, cwd=cwd, stdout=PIPE, stderr=STDOUT)
    output, _ = await process.communicate()
    assert process.returncode == 0, output.decode()[-20_000:]
    return output.decode()


@pytest.fixture
def document(tmp_path: Path) -> Path:
    """The description as a file."""
    path = tmp_path / "openapi.json"
    path.write_bytes(cached_document(ROUTES)())
    return path


@pytest.fixture
async def daemon(tmp_path: Path) -> AsyncIterator[Daemon]:
    """A head whose systemd is a fake: nothing that is requested of it touches this machine."""
    bus = PrivateBus(tmp_path)
    bus.start()
    systemd = FakeSystemd(bus)
    await systemd.connect()
    try:
        with started(configure(tmp_path, "[log]\nlevel = error\n"), bus=bus.address) as running:
            await asyncio.to_thread(running.heard)
            yield running
    finally:
        await systemd.close()
        bus.stop()


def access(daemon: Daemon) -> tuple[str, str]:
    """The URL and a token with all permissions."""
    address = next(line for line in daemon.config.read_text().splitlines() if line.startswith("listen = "))
    made = ctl(daemon.unix, "token", "--lifespan", "1h", "--permissions", ",".join(PERMISSIONS))
    return f"https://{address.removeprefix('listen = ')}/api/v1", made.stdout.strip()


async def test_a_generated_client_has_every_route_and_works(document: Path, daemon: Daemon, tmp_path: Path) -> None:
    settings = tmp_path / "settings.yml"
    settings.write_text("post_hooks: []\n")
    generate = (TOOLS / "openapi-python-client", "generate", "--path", document, "--fail-on-warning")
    await ran(*generate, "--meta", "none", "--output-path", tmp_path / "client", "--config", settings, cwd=tmp_path)
    modules = [path for path in (tmp_path / "client/api").glob("*/*.py") if path.name != "__init__.py"]
    assert len(modules) == len(ROUTES)
    reported = await ran(TOOLS / "python", "-c", USE, *access(daemon), cwd=tmp_path)
    assert reported.split() == [UID]


@pytest.mark.timeout(900)
async def test_thousands_of_requests_find_nothing(document: Path, daemon: Daemon, tmp_path: Path) -> None:
    """No answer is a server's error, each is as it is described, and what the schemas forbid is refused.

    412, 416 and 422 also answer what the schemas allow: they cannot tell the present ETag, the size of a file, or what
    a public key is. If both ETag and body are wrong, 412 comes first.
    """
    (tmp_path / "schemathesis.toml").write_text(
        "[checks.positive_data_acceptance]\n"
        'expected-statuses = ["2xx", "3xx", 401, 403, 404, 409, 412, 416, 422, 429, "5xx"]\n'
        "[checks.negative_data_rejection]\n"
        'expected-statuses = [400, 401, 403, 404, 405, 409, 412, 415, 422, "5xx"]\n'
    )
    url, token = access(daemon)
    # Streams have no end. Their own tests follow them.
    options = (
        "--exclude-path-regex=/events$",
        "--tls-verify=false",
        "--continue-on-failure",
        "--no-shrink",
        "--max-examples=10",
        "--seed=1",
    )
    summary = await ran(
        TOOLS / "st", "run", document, "--url", url, "-H", f"Authorization: Bearer {token}", *options, cwd=tmp_path
    )
    assert int(re.findall(r"(\d+) generated", summary)[-1]) >= 1500, summary
