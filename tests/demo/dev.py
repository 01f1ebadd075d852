"""The demo on agents with --dev, for users and machines that cannot boot a head."""

from __future__ import annotations

import os
import shlex
import shutil
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.parse import unquote
from uuid import uuid4

from agent.app import dev_directory
from agent.app.dev import find_systemd
from agent.config.editor import set_key
from agent.config.mode import DEV_ADDRESS, DEV_CONFIG, DEV_MARKER, SystemdAccess
from agent.systemd.bus import IMPORT_ERROR
from agent.tls.key_files import HEAD_CERTIFICATE_FILE
from tests.demo.demo_site import TIMEOUT, DemoHead, Site, write_script
from tests.support.heads.head import wait_for

_SAMPLE_UNIT = """\
[Unit]
Description=A sample service of the ClusterWare head agent's demo

[Service]
ExecStart=sleep infinity
ExecReload=true

[Install]
WantedBy=default.target
"""
_END_WITH_PARENT = ("setpriv", "--pdeathsig", "TERM") if shutil.which("setpriv") else ()


class DevHead(DemoHead):
    """Commands run as this user, and cw-headctl has the socket of this agent."""

    def __init__(self, name: str, work: Path, units: Sequence[str]) -> None:
        """The agent supervises only `units`."""
        super().__init__(name, uuid4().hex, work)
        self._directory = work / "heads" / name
        self._errors = work / f"{name}.log"
        self._process: subprocess.Popen[bytes] | None = None
        self.home = str(work)
        self.socket = str(self._directory / dev_directory.SOCKET)
        self.certificate = str(self._directory / dev_directory.STATE / HEAD_CERTIFICATE_FILE)
        self._directory.mkdir(parents=True)
        (self._directory / DEV_MARKER).touch()
        config = set_key(dev_directory.FIRST_CONFIG.format(uid=self.uid), "services", "patterns", ", ".join(units))
        (self._directory / DEV_CONFIG).write_text(config)
        path = f"{work}/bin:{os.environ['PATH']}"
        self.write_entrance(["env", f"PATH={path}", f"CW_HEADCTL_SOCKET={self.socket}", f"no_proxy={DEV_ADDRESS}"])

    def path(self, path: str) -> Path:
        return Path(path)

    @property
    def store(self) -> Path:
        return self._directory / dev_directory.STORE

    def power_off(self) -> None:
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def power_on(self) -> None:
        self.start()
        self.wait_until_ready()

    def start(self) -> None:
        """Start the agent, if it does not run."""
        if self._process is None:
            argv = [*_END_WITH_PARENT, sys.executable, "-m", "agent", "--dev", self._directory]
            with self._errors.open("a") as log:
                self._process = subprocess.Popen(
                    argv, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log, start_new_session=True
                )

    def wait_until_ready(self) -> None:
        """Wait until the agent answers. Raises RuntimeError if it has ended."""

        def answers() -> bool:
            if self._process is None or self._process.poll() is not None:
                raise RuntimeError(f"the agent of {self.name} did not start: {self._errors.read_text()}")
            return self.poll("/head/peerurl") is not None

        wait_for(answers, f"the agent of {self.name}", TIMEOUT)


def start_agents(stack: ExitStack, names: Sequence[str], work: Path) -> Site:
    """Start the agents below a temporary directory. `stack` ends them."""
    print(f"Starting {', '.join(names)} ...", flush=True)
    (work / "bin").mkdir()
    ctl = ["env", f"PYTHONPATH={os.environ['PYTHONPATH']}", sys.executable, "-P", "-m", "agent.ctl"]
    write_script(work / "bin/cw-headctl", f'exec {shlex.join(ctl)} "$@"')
    prefix = f"cw-demo-{uuid4().hex[:4]}"
    units = [f"{prefix}-dhcpd.service", f"{prefix}-dns.service"]
    systemd, bus_address = find_systemd()
    has_services = systemd is SystemdAccess.USER and IMPORT_ERROR is None
    if has_services:
        stack.enter_context(_run_sample_units(Path(unquote(bus_address.removeprefix("unix:path="))).parent, units))
    heads = [DevHead(name, work, units) for name in names]
    for head in heads:
        stack.callback(head.power_off)
        head.start()
    for head in heads:
        head.wait_until_ready()
        if has_services:
            wait_for(lambda head=head: head.poll("/head/services"), f"the services of {head.name}", TIMEOUT)
    return Site(heads, f"{prefix}-dns" if has_services else None)


@contextmanager
def _run_sample_units(runtime: Path, units: Sequence[str]) -> Iterator[None]:
    """Run units in the user's own systemd. Their files are in its runtime directory, so they never survive a boot."""

    def systemctl(*words: str) -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, "XDG_RUNTIME_DIR": str(runtime)}
        argv = ["systemctl", "--user", *words]
        return subprocess.run(argv, env=environment, capture_output=True, text=True, check=False, timeout=TIMEOUT)

    directory = runtime / "systemd/user"
    directory.mkdir(exist_ok=True)
    try:
        for unit in units:
            (directory / unit).write_text(_SAMPLE_UNIT)
        if (done := systemctl("enable", "--runtime", "--now", *units)).returncode:
            raise RuntimeError(f"cannot start the sample services: {done.stderr}")
        yield
    finally:
        systemctl("disable", "--now", *units)  # `cw-headctl services enable` makes links in the home directory.
        systemctl("disable", "--runtime", *units)
        systemctl("reset-failed", *units)
        for unit in units:
            (directory / unit).unlink(missing_ok=True)
        systemctl("daemon-reload")
