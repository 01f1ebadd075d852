"""The process of the daemon: start, reload, stop, and messages to systemd."""

import signal
import socket
import subprocess
import sys
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from agent import __version__
from tests.support.agents.daemon import PROGRAM, ROOT, UID, Daemon, configure, started
from tests.support.web.http import client

pytestmark = pytest.mark.release

DAEMON = [sys.executable, *PROGRAM]


def ran(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([*DAEMON, *arguments], cwd=ROOT, capture_output=True, text=True, timeout=30, check=False)


async def asked(daemon: Daemon, path: str, method: str = "GET", **options: Any) -> tuple[int, dict[str, Any]]:
    async with client(daemon.unix) as session, session.request(method, path, **options) as answer:
        return answer.status, await answer.json()


def test_check_config_accepts_a_valid_file(tmp_path: Path) -> None:
    assert ran("--version").stdout == f"clusterware-head-agent {__version__}\n"
    good = ran("--config", str(configure(tmp_path)), "--check-config")
    assert (good.returncode, good.stderr) == (0, "")
    assert UID in good.stdout


@pytest.mark.parametrize("check", [True, False])
def test_an_invalid_configuration_is_status_78(tmp_path: Path, check: bool) -> None:  # noqa: FBT001  a parameter
    path = configure(tmp_path, "[log]\nlevel = loud\n")
    done = ran("--config", str(path), *(["--check-config"] if check else []))
    assert done.returncode == 78
    assert done.stderr.count("\n") == 1
    assert "[log] level" in done.stderr


@pytest.mark.parametrize(
    ("settings", "options", "error"),
    [("", [], "uid: is not set"), ("", ["--quiet"], ""), ("[log]\nlevel = loud\n", ["--quiet"], "[log] level")],
)
def test_a_quiet_check_omits_only_that_the_head_is_not_set_up(tmp_path, settings, options, error):
    path = tmp_path / "head-agent.ini"
    path.write_text(f"[head]\nbase_ini = {tmp_path}/base.ini\n{settings}")
    done = ran("--config", str(path), "--check-config", *options)
    assert (done.returncode, bool(done.stderr)) == (78, bool(error))
    assert error in done.stderr


def test_systemd_is_told_about_start_and_stop(tmp_path: Path) -> None:
    with started(configure(tmp_path)) as daemon:
        assert daemon.heard() == {"READY": "1"}
        daemon.signal(signal.SIGTERM)
        assert daemon.heard() == {"STOPPING": "1"}
        status, logged = daemon.ended()
    assert status == 0, logged
    assert "Traceback" not in logged


def test_sigterm_right_after_the_start_is_a_clean_stop(tmp_path: Path) -> None:
    with started(configure(tmp_path)) as daemon:
        daemon.heard()
        daemon.signal(signal.SIGTERM)
        daemon.signal(signal.SIGTERM)
        assert daemon.ended()[0] == 0


SIGNALS_BEFORE_EXIT = """
import signal
from agent.__main__ import main
status = main()
for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
    signal.raise_signal(number)
raise SystemExit(status)
"""


def test_a_further_signal_just_before_the_exit_changes_nothing(tmp_path: Path) -> None:
    with started(configure(tmp_path), program=("-c", SIGNALS_BEFORE_EXIT)) as daemon:
        daemon.heard()
        status, logged = daemon.stop()
    assert status == 0, logged


async def test_the_agent_works_without_d_bus(tmp_path: Path) -> None:
    with started(configure(tmp_path)) as daemon:
        assert daemon.heard() == {"READY": "1"}
        assert (await asked(daemon, "/healthz"))[0] == 200
        status, ready = await asked(daemon, "/readyz")
        assert status == 503
        assert {line["name"]: line["ready"] for line in ready["data"]} == {
            "systemd": False,
            "database": True,
            "database member": True,
            "files": True,
            "certificate": True,
            "cluster": True,
        }
        assert (await asked(daemon, "/head/services"))[0] == 503
        status, heads = await asked(daemon, "/api/v1/heads")
        assert (status, list(heads["data"])) == (200, [UID])


async def test_the_record_of_this_head_survives_a_restart(tmp_path: Path) -> None:
    records = []
    for _ in range(2):
        with started(configure(tmp_path)) as daemon:
            daemon.heard()
            records.append((await asked(daemon, f"/head/{UID}"))[1]["data"][UID])
            daemon.signal(signal.SIGTERM)
            assert daemon.ended()[0] == 0
    first, second = records
    assert first["ssh_public"].startswith("ssh-ed25519 ")
    assert "BEGIN CERTIFICATE" in first["ca_pem"]
    assert {**first, "since": 0, "last_seen": 0, "url": 0} == {**second, "since": 0, "last_seen": 0, "url": 0}


async def test_a_damaged_database_is_not_changed(tmp_path: Path) -> None:
    config = configure(tmp_path)
    membership = tmp_path / "state" / "memberships" / "1"
    membership.mkdir(parents=True)
    (tmp_path / "state" / "current").symlink_to("memberships/1")
    (membership / "membership.json").write_text("{}")
    database = membership / "records.db"
    database.write_bytes(b"this is no database " * 500)
    before = database.read_bytes()
    with started(config) as daemon:
        daemon.heard()
        status, answer = await asked(daemon, "/heads")
        assert (status, answer["success"]) == (503, False)
        assert (await asked(daemon, "/head/files/unused"))[0] == 503
        assert (await asked(daemon, "/head/files/unused", "DELETE"))[0] == 503
        assert (await asked(daemon, "/healthz"))[0] == 200
        daemon.signal(signal.SIGTERM)
        assert daemon.ended()[0] == 0
    assert database.read_bytes() == before


def test_a_port_in_use_is_an_error(tmp_path: Path) -> None:
    config = configure(tmp_path)
    port = int(config.read_text().split("listen = 127.0.0.1:")[1].split()[0])
    with socket.create_server(("127.0.0.1", port)), started(config) as daemon:
        status, logged = daemon.ended()
    assert status == 1
    assert f"cannot listen on 127.0.0.1:{port}" in logged
    assert "Traceback" not in logged


async def test_a_reload_of_an_invalid_file_changes_nothing(tmp_path: Path) -> None:
    config = configure(tmp_path)
    good = config.read_text()
    with started(config) as daemon:
        daemon.heard()
        for text in (good + "[log]\nlevel = debug\n", good + "[log]\nlevel = loud\n"):
            config.write_text(text)
            daemon.signal(signal.SIGHUP)
            assert "RELOADING" in daemon.heard()
            assert daemon.heard() == {"READY": "1"}
        daemon.signal(signal.SIGTERM)
        status, logged = daemon.ended()
    assert status == 0
    assert "Configuration reloaded" in logged
    assert "log.level" in logged
    assert "Configuration refused" in logged


def test_the_watchdog_gets_messages(tmp_path: Path) -> None:
    with started(configure(tmp_path), WATCHDOG_USEC="100000") as daemon:
        assert daemon.heard() == {"READY": "1"}
        assert {daemon.notify.recv(4096).decode() for _ in range(3)} == {"WATCHDOG=1"}


def is_listening(place: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as sock:
        return sock.connect_ex(str(place)) == 0


async def test_sockets_of_systemd_are_used_and_kept(tmp_path: Path) -> None:
    config = configure(tmp_path)
    place = tmp_path / "passed"
    command = f"exec systemd-socket-activate --listen={place} {sys.executable} -m agent --config {config}"
    process = subprocess.Popen(["sh", "-c", command], cwd=ROOT, stderr=subprocess.DEVNULL)
    try:
        while not is_listening(place):  # there is a moment between a socket's name and its queue
            assert process.poll() is None
        async with client(place) as session, session.get("/healthz", timeout=aiohttp.ClientTimeout(20)) as answer:
            assert answer.status == 200
        assert not (tmp_path / "sock").exists()
    finally:
        process.terminate()
        process.wait(20)
    assert place.is_socket()
