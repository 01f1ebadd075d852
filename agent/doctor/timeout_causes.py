"""Names this head's starvation or slow disk as the cause of its timeouts, in the report and in the journal."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace

from agent.base.disks.fsync_meter import SlowDisk
from agent.base.host.starvation import Starvation
from agent.doctor.etcd_timeouts import is_about_own_member, list_etcd_timeouts, report_slow_disk
from agent.doctor.finding import Finding, worst_level
from agent.doctor.finding_log import FindingLog
from agent.doctor.ignored import IgnoredFindings, compute_id, with_id
from agent.doctor.timeouts import is_timeout, report_starvation
from agent.log.setup import run_outside_request

Merge = Callable[[Sequence[Finding]], Sequence[Finding]]
"""Replaces findings that have one cause by one finding."""


@dataclass(frozen=True, slots=True)
class Explanation:
    """What starvation and a slow disk explain in one run of the checks."""

    causes: list[Finding] = field(default_factory=list)
    """The findings about the causes. A cause has one only if it explains a finding that counts."""
    present_checks: set[str] = field(default_factory=set)
    """The `Finding.check` of each cause that is present, even if it explains nothing."""
    timeout_ids: set[str] = field(default_factory=set)
    """The IDs of the findings whose advice a cause replaces."""


class TimeoutCauses:
    """The causes of timeouts that lie in this head. Each `measure_*` returns None while its cause is absent."""

    def __init__(
        self,
        ignored: IgnoredFindings,
        finding_log: FindingLog | None = None,
        measure_starvation: Callable[[], Starvation | None] = lambda: None,
        measure_slow_disk: Callable[[], SlowDisk | None] = lambda: None,
    ) -> None:
        self._ignored = ignored
        self._finding_log = finding_log
        self._measure_starvation = measure_starvation
        self._measure_slow_disk = measure_slow_disk

    def note_timeout(self) -> Starvation | None:
        """Return the starvation that may explain a timeout. The first call that finds one logs the finding."""
        starvation = self._measure_starvation()
        if starvation is not None:
            self._log_cause(report_starvation(starvation))
        return starvation

    def note_etcd_timeout(self) -> SlowDisk | None:
        """Return the slow disk that may explain a timeout of etcd. The first call that finds one logs the finding."""
        disk = self._measure_slow_disk()
        if disk is not None:
            self._log_cause(report_slow_disk(disk))
        return disk

    def start_disk_probe(self) -> None:
        """Begin to measure the disk, so that there is a result by the time that a check times out."""
        self._measure_slow_disk()

    def explain(self, found: Sequence[Finding], declared: Sequence[Finding], merge: Merge) -> Explanation:
        """Find and log the causes of the timeouts in `found`. `declared` are those that their checks call timeouts."""
        explanation = Explanation()
        for cause, timeouts in self._list_present(found, declared):
            explanation.present_checks.add(cause.check)
            explanation.timeout_ids.update(compute_id(one) for one in timeouts if not is_about_own_member(one))
            ids = set(map(compute_id, timeouts))
            merged = merge([*explanation.causes, *found])
            counted = [one for one in merged if one.id in ids and not self._ignored.covers(one)]
            if counted:
                self._log_cause(cause)
                explanation.causes.insert(0, with_id(replace(cause, level=worst_level(counted))))
        return explanation

    def _list_present(
        self, found: Sequence[Finding], declared: Sequence[Finding]
    ) -> list[tuple[Finding, list[Finding]]]:
        """Return the finding about each present cause, with the findings that it may explain."""
        causes = []
        if disk := self._measure_slow_disk():
            causes.append((report_slow_disk(disk), list_etcd_timeouts(found)))
        if starvation := self._measure_starvation():
            causes.append((report_starvation(starvation), [*filter(is_timeout, found), *declared]))
        return causes

    def _log_cause(self, cause: Finding) -> None:
        if self._finding_log is not None:
            cause = with_id(cause)
            run_outside_request(self._finding_log.raise_now, replace(cause, ignored=self._ignored.covers(cause)))
