"""Probes the disks and the journal, which do not report it when they hang."""

import structlog

from agent.app.findings import check_journal
from agent.base.clock import Clock
from agent.base.disks.disks import Disk, Disks
from agent.base.jobs.loops import Loops
from agent.base.probe import PROBE_INTERVAL
from agent.base.text.advice import Message, Worded, ctl
from agent.doctor.disk_findings import lost_disk, silent_disk
from agent.doctor.doctor import DoctorCheck, DoctorCheckResult
from agent.log.setup import Logging

log = structlog.get_logger()

LOSS_MEMORY = 600.0
"""Seconds for which lost log lines are a finding."""


class PartWatch:
    """Logs and reports the disks and the journal while they hang."""

    def __init__(self, disks: Disks, logging: Logging, clock: Clock) -> None:
        self._disks = disks
        self._logging = logging
        self._clock = clock
        self._logged_disks: list[Disk] = []
        self._lost, self._lost_at = 0, 0.0
        self.check = DoctorCheck("disks and journal", self._examine)

    async def run(self, loops: Loops) -> None:
        """Probe until cancelled."""
        await loops.run_unwatched("probes", PROBE_INTERVAL, self._probe)

    async def _probe(self) -> None:
        hanging = self._disks.list_silent()
        for disk in self._disks.probed:
            if disk in hanging and disk not in self._logged_disks:
                log.error(
                    "Disk does not answer", reason=str(disk.problem), todo=Worded(Message(t"run `{ctl('status')}`"))
                )
            elif disk in self._logged_disks and disk not in hanging:
                log.info("Disk answers again", directory=str(disk.directory))
            disk.probe.start()
        self._logged_disks = hanging
        if self._logging.probe is not None:
            self._logging.probe.start()
        self._count_recent_losses()

    def _count_recent_losses(self) -> int:
        """Return the number of all lost lines, or 0 if the last loss was long ago."""
        if self._lost != self._logging.lost_lines:
            self._lost, self._lost_at = self._logging.lost_lines, self._clock.monotonic()
        return self._lost if self._clock.monotonic() - self._lost_at < LOSS_MEMORY else 0

    async def _examine(self) -> DoctorCheckResult:
        probe = self._logging.probe
        journal = check_journal(self._count_recent_losses(), hangs=probe is not None and probe.hangs)
        silent = [silent_disk(disk.name, disk.directory) for disk in self._disks.list_silent()]
        lost = [lost_disk(disk.name, disk.loss) for disk in self._disks.probed if disk.loss and not disk.probe.hangs]
        return DoctorCheckResult([*silent, *lost, journal])
