"""The doctor: runs all checks of this head together, and makes the report."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field, replace

import structlog
from msgspec import structs

from agent.base.environment import Clock
from agent.base.errors import AgentError, NotFound, TimedOut
from agent.doctor.finding import THIS_HEAD, Finding, Level, failed, redact_paths, sort_findings, warning, worst_level
from agent.doctor.ignored import IgnoredFinding, IgnoredFindings, compute_id
from agent.doctor.report import Report, ReportFields

log = structlog.get_logger()

CHECK_TIMEOUT = 2.0
"""Seconds."""
RECHECK_INTERVAL = 60.0
"""Seconds between two runs while a finding is ignored. They show whether it was gone in between."""
_TODO = "see `journalctl -u clusterware-head-agent -p warning`"


@dataclass(frozen=True, slots=True)
class DoctorCheckResult:
    """The findings of a check, and its part of the report."""

    findings: Sequence[Finding]
    report_fields: ReportFields = field(default_factory=dict)
    is_complete: bool = True
    """False if the check could not examine everything. Then a problem without a finding may still exist."""


@dataclass(frozen=True, slots=True)
class DoctorCheck:
    """A check that changes nothing. If it raises AgentError, the doctor makes a finding of it."""

    name: str
    run: Callable[[], Awaitable[DoctorCheckResult]]


class Doctor:
    """Makes the report about this head.

    `head_info` returns its fields that need no check. `merge` replaces findings that have one cause by one finding.
    """

    def __init__(
        self,
        checks: Sequence[DoctorCheck],
        head_info: Callable[[], ReportFields],
        clock: Clock,
        ignored: IgnoredFindings,
        check_timeout: float = CHECK_TIMEOUT,
        merge: Callable[[Sequence[Finding]], Sequence[Finding]] = list,
    ) -> None:
        self._checks = checks
        self._head_info = head_info
        self._clock = clock
        self._ignored = ignored
        self._check_timeout = check_timeout
        self._merge = merge
        self._sources: dict[str | None, str] = {}
        """The name of the check that made each finding of the last run, by the ID of the finding."""
        self._lock = asyncio.Lock()
        self._run_count = 0
        self._last_run: tuple[int, Report, float] | None = None
        """The number of the last run, its report, and the monotonic time at which it started."""

    async def examine(self, *, local: bool, max_age: float = 0.0) -> Report:
        """Run all checks. The report has paths of this head only if `local`.

        Only one run is in progress at a time. Callers that arrive meanwhile share the next run, because they may have
        fixed something since this one started. A report whose run started less than `max_age` seconds ago is reused.
        """
        runs_before = self._run_count
        async with self._lock:
            now = self._clock.monotonic()
            if self._last_run is None or (self._last_run[0] <= runs_before and now - self._last_run[2] >= max_age):
                self._run_count += 1
                self._last_run = self._run_count, await self._run_checks(), now
            report = self._last_run[1]
        if local:
            return report
        backup = structs.replace(report.backup, path=None) if report.backup else None
        return structs.replace(report, findings=tuple(redact_paths(report.findings)), backup=backup)

    async def ignore(self, finding_id: str) -> tuple[Finding, bool]:
        """Ignore a present finding. Returns it, and whether it counted until now.

        Raises NotFound, or Unavailable if the disk fails.
        """
        report = await self.examine(local=True)
        finding = next((finding for finding in report.findings if finding.id == finding_id), None)
        if finding is None:
            reason = f"there is no finding with the ID {finding_id[:20]}. Run: cw-headctl status"
            raise NotFound(reason, code="no-such-finding")
        async with self._lock:
            source = self._sources.get(finding_id, finding.check)
            ignored = IgnoredFinding(finding.level, finding.check, finding.subject, source)
            await self._ignored.save({**await self._ignored.load(), finding_id: ignored})
        log.info("Finding ignored", audit=1, finding=finding_id, check=finding.check, subject=finding.subject)
        return replace(finding, ignored=True), not finding.ignored

    async def unignore(self, finding_id: str) -> None:
        """Count a finding again. Raises NotFound, or Unavailable if the disk fails."""
        async with self._lock:
            ignored = await self._ignored.load()
            if finding_id not in ignored:
                reason = f"no finding with the ID {finding_id[:20]} is ignored. Run: cw-headctl status"
                raise NotFound(reason, code="not-ignored")
            await self._ignored.save({other: finding for other, finding in ignored.items() if other != finding_id})
        log.info("Finding counts again", audit=1, finding=finding_id)

    async def watch_ignored(self) -> None:
        """Run the checks periodically while a finding is ignored. Runs until cancelled."""
        while True:
            await asyncio.sleep(RECHECK_INTERVAL)
            if await self._ignored.load():
                await self.examine(local=True)

    async def _run_checks(self) -> Report:
        started = self._clock.monotonic()
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(_run_check(check, self._check_timeout)) for check in self._checks]
        found: list[Finding] = []
        incomplete: set[str] = set()
        fields: ReportFields = dict(self._head_info())
        self._sources = {}
        for check, task in zip(self._checks, tasks, strict=True):
            result = task.result()
            identified = [_with_id(finding) for finding in result.findings]
            found += identified
            fields |= result.report_fields
            self._sources |= {finding.id: check.name for finding in identified}
            if not result.is_complete:
                incomplete.add(check.name)
        ignored = await self._ignored.update(found, incomplete)
        findings = [replace(finding, ignored=finding.id in ignored) for finding in sort_findings(self._merge(found))]
        return Report(
            level=worst_level(findings),
            took=round(self._clock.monotonic() - started, 3),
            findings=tuple(sort_findings(findings)),
            **fields,
        )


def _with_id(finding: Finding) -> Finding:
    return finding if finding.level is Level.OK or finding.id else replace(finding, id=compute_id(finding))


async def _run_check(check: DoctorCheck, timeout: float) -> DoctorCheckResult:
    try:
        async with asyncio.timeout(timeout):
            return await check.run()
    except TimedOut as err:
        finding = warning(check.name, THIS_HEAD, err.reason, _TODO, cause=err.code)
    except AgentError as err:
        finding = failed(check.name, THIS_HEAD, err.reason, _TODO, cause=err.code)
    except TimeoutError:
        finding = warning(
            check.name, THIS_HEAD, f"{check.name}: no result within {timeout:g} s", _TODO, cause=TimedOut.default_code
        )
    return DoctorCheckResult([finding], is_complete=False)
