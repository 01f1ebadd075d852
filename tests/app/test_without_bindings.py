"""The daemon in an environment that has neither PyGObject nor systemd-python, as pipx makes it."""

import json
import signal
import socket
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tests.support.agents.daemon import PROGRAM, ROOT, TIMEOUT, configure, started

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def python(tmp_path_factory):
    """A Python that has the libraries of this environment, but not the compiled bindings."""
    directory = tmp_path_factory.mktemp("isolated")
    subprocess.run([sys.executable, "-m", "venv", "--without-pip", directory], check=True)
    (packages,) = directory.glob("lib/python*/site-packages")
    (packages / "libraries.pth").write_text(sysconfig.get_path("purelib"))
    return directory / "bin/python"


def request(unix: Path, path: str, *options: str):
    curl = ["curl", "-s", "-w", "\n%{http_code}", "--unix-socket", unix, *options, f"http://head{path}"]
    body, _, status = subprocess.check_output(curl, text=True, timeout=TIMEOUT).rpartition("\n")
    return int(status), json.loads(body)


def test_everything_but_services_works_and_they_say_what_to_install(python, tmp_path):
    packages = "apt-get install gcc"
    next_step = f"{python} -m pip install 'PyGObject"
    with started(configure(tmp_path), python=python) as daemon:
        assert daemon.heard() == {"READY": "1"}
        assert request(daemon.unix, "/heads")[0] == 200
        for options in ((), ("-d", '{"services": ["httpd"], "status": "start"}')):
            status, body = request(daemon.unix, "/head/services", *options)
            assert (status, body["code"]) == (503, "systemd-away")
            assert packages in body["reason"]
            assert next_step in body["reason"]
        findings = request(daemon.unix, "/head/doctor")[1]["data"]["findings"]
        (finding,) = [finding for finding in findings if finding["check"] == "systemd"]
        assert packages in finding["todo"]
        daemon.signal(signal.SIGTERM)
        assert daemon.heard() == {"STOPPING": "1"}
        status, logged = daemon.ended()
    assert status == 0
    assert "Agent started" in logged
    assert "systemctl status dbus" not in logged


def test_it_takes_the_sockets_of_systemd(python, tmp_path):
    config, passed = configure(tmp_path), tmp_path / "passed"
    daemon = [python, *PROGRAM, "--config", config]
    command = ["systemd-socket-activate", f"--listen={passed}", *daemon]
    with subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, text=True) as process:
        try:
            assert "Listening" in process.stderr.readline()
            assert request(passed, "/healthz")[0] == 200
            with socket.socket(socket.AF_UNIX) as sock, pytest.raises(FileNotFoundError):
                sock.connect(str(tmp_path / "sock"))
        finally:
            process.kill()
