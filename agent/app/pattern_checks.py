"""The doctor's checks of the patterns in the configuration."""

from __future__ import annotations

import asyncio
import contextlib

from agent.base.errors import Unavailable
from agent.config import LiveConfig, ServicesConfig
from agent.doctor.doctor import CHECK_TIMEOUT, DoctorCheckResult
from agent.doctor.pattern_findings import check_keep_patterns, check_service_patterns
from agent.files.file_service import FileService
from agent.services.supervisor import Supervisor


async def check_keep(live: LiveConfig, files: FileService) -> DoctorCheckResult:
    """Report from the last search of the store. If `files.keep` has changed since then, try a new search."""
    keep, totals = live.config.files.keep, files.totals
    if keep and totals.keep != keep and totals.failure is None:
        with contextlib.suppress(Unavailable, TimeoutError):  # The next periodic search has the time for a large store.
            async with asyncio.timeout(CHECK_TIMEOUT / 2):
                await files.find_unused()
    if totals.keep != keep:
        return DoctorCheckResult([], is_complete=not keep)
    return DoctorCheckResult(check_keep_patterns(totals.unmatched_keep))


async def check_services(live: LiveConfig, supervisor: Supervisor) -> DoctorCheckResult:
    """Check the patterns that the operator has set. The default ones name services that few heads have all of."""
    patterns = live.config.services.patterns
    if patterns == ServicesConfig().patterns:
        return DoctorCheckResult([])
    await supervisor.wait_until_current()
    if supervisor.problem is not None:  # The finding about systemd has the reason.
        return DoctorCheckResult([], is_complete=False)
    names = [name for unit in supervisor.units for name in (unit.name, *unit.aliases)]
    return DoctorCheckResult(check_service_patterns(patterns, names))
