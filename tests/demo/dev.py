"""The demo on agents with --dev, for users and machines that cannot boot a head."""

import os
import shlex
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from uuid import uuid4

from agent.app import dev_directory
from agent.app.dev import find_systemd
from agent.config.editor import set_key
from agent.config.mode import DEV_ADDRESS, DEV_CONFIG, DEV_MARKER, SystemdAccess
from agent.systemd.bus import IMPORT_ERROR
from agent.tls.key_files import HEAD_CERTIFICATE_FILE
from tests.demo.demo_site import END_WITH_PARENT, TIMEOUT, DemoHead, Site, select_target, write_script
from tests.demo.dev_services import DevServices, run_user_services
from tests.demo.simulation_setup import SimulationUnavailable, prepare_simulation
from tests.support.heads.head import wait_for
from tests.support.heads.layers import CHECKOUT

_NO_REAL_SYSTEMD = "This machine has no systemd that the demo may use"
_SIMULATED = (
    f"{_NO_REAL_SYSTEMD}, so the services are simulated. The agent is the real one, and talks over D-Bus to the "
    "simulated systemd of the tests. These services have no processes, and no journal for `cw-headctl services logs`."
)


class DevHead(DemoHead):
    """Commands run as this user, and cw-headctl has the socket of this agent."""

    def __init__(self, name: str, work: Path, services: DevServices | None) -> None:
        """The agent supervises only these services."""
        super().__init__(name, uuid4().hex, work)
        self._directory = work / "heads" / name
        self._services = services
        self._errors = work / f"{name}.log"
        self._process: subprocess.Popen[bytes] | None = None
        self.home = str(work)
        self.socket = str(self._directory / dev_directory.SOCKET)
        self.certificate = str(self._directory / dev_directory.STATE / HEAD_CERTIFICATE_FILE)
        self._directory.mkdir(parents=True)
        (self._directory / DEV_MARKER).touch()
        config = dev_directory.FIRST_CONFIG.format(uid=self.uid)
        config = set_key(config, "services", "patterns", ", ".join(services.units) if services else "cw-demo-*")
        if services and not services.heals:
            config = set_key(config, "services", "heal", "no")
        (self._directory / DEV_CONFIG).write_text(config)
        path = f"{work}/bin:{os.environ['PATH']}"
        self.write_entrance(["env", f"PATH={path}", f"CW_HEADCTL_SOCKET={self.socket}", f"no_proxy={DEV_ADDRESS}"])

    def path(self, path: str) -> Path:
        return Path(path)

    @property
    def store(self) -> Path:
        return self._directory / dev_directory.STORE

    def crash(self, service: str) -> None:
        assert self._services is not None
        self._services.kill(f"{service}.service")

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
            program = ["agent"]
            if self._services and self._services.simulated_bus:
                program = ["tests.demo.simulated_agent", self._services.simulated_bus]
            argv = [*END_WITH_PARENT, sys.executable, "-m", *program, "--dev", self._directory]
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


def start_agents(stack: ExitStack, names: Sequence[str], work: Path, *, always_simulates: bool = False) -> Site:
    """Start the agents below a temporary directory. `stack` ends them."""
    (work / "bin").mkdir()
    ctl = ["env", f"PYTHONPATH={os.environ.get('PYTHONPATH', CHECKOUT)}", sys.executable, "-P", "-m", "agent.ctl"]
    write_script(work / "bin/cw-headctl", f'exec {shlex.join(ctl)} "$@"')
    services, notice = _start_services(stack, names, work, always_simulates=always_simulates)
    print(f"Starting {', '.join(names)} ...", flush=True)
    heads = [DevHead(name, work, services.get(name)) for name in names]
    for head in heads:
        stack.callback(head.power_off)
        head.start()
    for head in heads:
        head.wait_until_ready()
        if services:
            wait_for(lambda head=head: head.poll("/head/services"), f"the services of {head.name}", TIMEOUT)
    service = services[names[0]].units[-1].removesuffix(".service") if services else None
    return Site(heads, service, notice)


def _start_services(
    stack: ExitStack, names: Sequence[str], work: Path, *, always_simulates: bool
) -> tuple[dict[str, DevServices], str]:
    """Use the user's systemd, or else simulated ones. Returns the services by head, and `Site.service_notice`."""
    systemd, bus_address = find_systemd()
    if systemd is SystemdAccess.USER and IMPORT_ERROR is None and not always_simulates:
        shared = stack.enter_context(run_user_services(bus_address))
        # The heads share these units. Only the one whose log the demo shows may restart them.
        return {name: replace(shared, heals=name == select_target(names)) for name in names}, ""
    try:
        prepare_simulation(work)
        from tests.demo.simulated_systemd import simulate_services

        return {name: stack.enter_context(simulate_services(work / f"{name}.systemd")) for name in names}, _SIMULATED
    except SimulationUnavailable as missing:
        if systemd is SystemdAccess.USER:
            return {}, f"The services are skipped. To reach your systemd, the agent needs {missing}"
        return {}, f"The services are skipped. {_NO_REAL_SYSTEMD}, and a simulated one needs {missing}"
