"""A `UnitManager` that runs etcd without systemd."""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from agent.base.errors import NotFound
from agent.cluster.etcd_settings import DATA_LINK, DATABASE_FILE, NEW_MEMBER_FILE
from agent.config.system_files import ETCD_UNIT
from agent.systemd.units import JobType, UnitEvent


@dataclass
class EtcdProcess:
    """The process of the unit. `settings` is its configuration file."""

    settings: Path
    process: asyncio.subprocess.Process | None = None
    has_power: bool = True
    """False: nothing starts the process."""

    def select_units(self, patterns: Sequence[str]) -> None:
        """Do nothing: there is only one unit."""

    async def run(self, hear: Callable[[UnitEvent], None]) -> None:
        """Report no events."""
        await asyncio.Event().wait()

    async def run_job(self, verb: JobType, unit: str, timeout: float) -> str:
        """Start, stop or reload the process. A start does nothing if a condition of the unit fails."""
        if unit != ETCD_UNIT:
            raise NotFound(f"there is no unit {unit}")
        if verb is JobType.STOP:
            await self.end(signal.SIGTERM)
        elif verb is JobType.RELOAD:  # With the address, because the members of a test share one network.
            source = json.loads(self.settings.read_text())["listen-peer-urls"].removeprefix("https://")
            await (await asyncio.create_subprocess_exec("ss", "--kill", "--tcp", "--numeric", "src", source)).wait()
        elif (self.process is None or self.process.returncode is not None) and self._conditions():
            with self.settings.with_name("etcd.log").open("ab") as log:
                command = ("setpriv", "--pdeathsig", "KILL", "/usr/bin/etcd", "--config-file", str(self.settings))
                self.process = await asyncio.create_subprocess_exec(*command, stdout=log, stderr=log)
        return "done"

    def _conditions(self) -> bool:
        """Check the conditions of the unit file."""
        begins, data = self.settings.with_name(NEW_MEMBER_FILE), self.settings.with_name(DATA_LINK) / DATABASE_FILE
        return self.has_power and self.settings.exists() and (begins.exists() or data.exists())

    async def reset_failed(self, unit: str, timeout: float) -> None:
        """Do nothing."""

    async def enable(self, unit: str, timeout: float) -> str:
        """It has no [Install] section."""
        return "static"

    async def disable(self, unit: str, timeout: float) -> str:
        """It has no [Install] section."""
        return "static"

    async def end(self, number: signal.Signals) -> None:
        """Send a signal, and wait until the process ends."""
        if self.process is not None:
            with contextlib.suppress(ProcessLookupError):
                self.process.send_signal(number)
            await self.process.wait()
            self.process = None
