"""The unit of a head's etcd member without systemd: the child process of --dev, with a switch for its power."""

import asyncio
import contextlib
import json
import signal
from collections.abc import Iterator
from pathlib import Path

from agent.base.host.names import ETCD_UNIT
from agent.cluster.etcd_member.child import EtcdChild
from agent.systemd.units import JobType
from tests.support.etcd.program import ETCD
from tests.support.machine.disks import DISKS


class EtcdProcess(EtcdChild):
    """`settings` is the configuration file of the unit."""

    def __init__(self, settings: Path) -> None:
        super().__init__(DISKS, settings.parent, ETCD)
        self.settings = settings
        self.has_power = True
        """False: nothing starts the process."""

    async def run_job(self, verb: JobType, unit: str, timeout: float) -> str:
        """A reload closes the connections of the other members, as that of the real unit does."""
        if verb is JobType.RELOAD:  # With the address, because the members of a test share one network.
            source = json.loads(self.settings.read_text())["listen-peer-urls"].removeprefix("https://")
            await (await asyncio.create_subprocess_exec("ss", "--kill", "--tcp", "--numeric", "src", source)).wait()
        if verb is JobType.START and unit == ETCD_UNIT and not self.has_power:
            return "done"
        return await super().run_job(verb, unit, timeout)

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Stop the process for the time of the block. Its agent may kill it meanwhile, to replace it."""
        process = self.process
        process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            if process.returncode is None:
                process.send_signal(signal.SIGCONT)

    async def end(self, number: signal.Signals) -> None:
        """Send a signal, and wait until the process ends."""
        if self.process is not None:
            with contextlib.suppress(ProcessLookupError):
                self.process.send_signal(number)
            await self.process.wait()
            self.process = None
