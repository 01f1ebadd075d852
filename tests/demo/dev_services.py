"""Sample services for agents with --dev, and how they run in the user's own systemd."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from urllib.parse import unquote
from uuid import uuid4

from tests.demo.demo_site import TIMEOUT

_SAMPLE_UNIT = """\
[Unit]
Description=A sample service of the ClusterWare head agent's demo

[Service]
ExecStart=sleep infinity
ExecReload=true

[Install]
WantedBy=default.target
"""


@dataclass(frozen=True)
class DevServices:
    """The running services of one head."""

    units: tuple[str, ...]
    kill: Callable[[str], object]
    """Ends the main process of a unit with SIGKILL."""
    simulated_bus: str | None = None
    """The address of the simulated systemd. None for a real one."""
    heals: bool = True
    """Whether this head's agent restarts them after a failure."""


@contextmanager
def run_user_services(bus_address: str) -> Iterator[DevServices]:
    """Run units in the user's own systemd. Their files are in its runtime directory, so they never survive a boot."""
    runtime = Path(unquote(bus_address.removeprefix("unix:path="))).parent
    prefix = f"cw-demo-{uuid4().hex[:4]}"
    units = (f"{prefix}-dhcpd.service", f"{prefix}-tftpd.service")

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
        yield DevServices(units, partial(systemctl, "kill", "--signal=KILL"))
    finally:
        systemctl("disable", "--now", *units)  # `cw-headctl services enable` makes links in the home directory.
        systemctl("disable", "--runtime", *units)
        systemctl("reset-failed", *units)
        for unit in units:
            (directory / unit).unlink(missing_ok=True)
        systemctl("daemon-reload")
