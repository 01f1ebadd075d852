"""A doctor whose findings a test chooses."""

from agent.base.jobs.loops import Loops
from agent.doctor.doctor import Doctor, DoctorCheck, DoctorCheckResult
from agent.doctor.finding_log import FindingLog
from agent.doctor.ignored import IgnoredFindings
from agent.doctor.timeout_causes import TimeoutCauses
from tests.support.fakes.clock import StillClock
from tests.support.fakes.memory_state import MemoryState
from tests.support.logs import log_lines
from tests.support.machine.disks import DISKS


class Clinic:
    """A doctor with one check, whose result the test sets."""

    def __init__(self, file=None, clock=None, merge=list):
        self.result = DoctorCheckResult([])
        self.clock = clock or StillClock()
        self.planned = set()
        self.starvation = None
        self.slow_disk = None
        self.log = FindingLog(file or MemoryState(), self.planned.__contains__)
        about = {"uid": "u", "description": "", "version": "1"}
        checks = [DoctorCheck("a", self._look)]
        ignored = IgnoredFindings(MemoryState())
        self.doctor = Doctor(
            DISKS,
            Loops(DISKS),
            checks,
            lambda: about,
            self.clock,
            ignored,
            60,
            merge=merge,
            finding_log=self.log,
            timeout_causes=TimeoutCauses(ignored, self.log, lambda: self.starvation, lambda: self.slow_disk),
        )

    async def _look(self):
        return self.result

    async def runs(self, *results, seconds=60):
        """Run the check with each result. Returns the lines."""
        with log_lines() as lines:
            for result in results:
                self.result = result if isinstance(result, DoctorCheckResult) else DoctorCheckResult(result)
                self.clock.move(seconds)
                await self.doctor.examine(local=True)
        return lines
