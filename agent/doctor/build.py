"""Builds the doctor."""

from collections.abc import Callable, Sequence

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.host.starvation import StarvationMeter
from agent.base.jobs.loops import Loops
from agent.base.state_file import JsonStateFile
from agent.config import LiveConfig
from agent.doctor.doctor import Doctor, DoctorCheck
from agent.doctor.finding_log import STATE_FILE, FindingLog
from agent.doctor.ignored import FormerId, IgnoredFindings
from agent.doctor.mode_checks import adapt_checks
from agent.doctor.timeout_causes import Merge, TimeoutCauses
from agent.doctor.wire import ReportFields


def build_doctor(
    *,
    live: LiveConfig,
    clock: Clock,
    disks: Disks,
    loops: Loops,
    checks: Sequence[DoctorCheck],
    head_info: Callable[[], ReportFields],
    merge: Merge,
    former_id: FormerId,
    is_absence_planned: Callable[[str], bool],
    is_majority_up: Callable[[], bool],
    starvation: StarvationMeter,
) -> Doctor:
    """Build the doctor with its files in the state directory. Its layer is below `Runtime`, so it takes the parts.

    `checks` are those of all features, in the order of the report.
    `head_info` returns the fields of the report that need no check.
    `merge` replaces findings that have one cause by one finding.
    `former_id` returns the ID under which a stored entry without items ignores a finding.
    `is_absence_planned` tells whether the head with a uid is in maintenance, or in a stop that it has announced.
    `is_majority_up` tells whether the agents run etcd, and most heads are up.
    `starvation` measures whether the agent lacks processor time or memory.
    """
    ignored = IgnoredFindings(JsonStateFile(disks, live.config.state.directory / "ignored-findings.json"), former_id)
    finding_log = FindingLog(JsonStateFile(disks, live.config.state.directory / STATE_FILE), is_absence_planned)
    timeout_causes = TimeoutCauses(
        ignored,
        finding_log,
        measure_starvation=starvation.measure,
        # Without enough heads, or without an etcd on this disk, a slow disk is not why the database fails.
        measure_slow_disk=lambda: disks.state.measure_slowness() if is_majority_up() else None,
    )
    return Doctor(
        disks,
        loops,
        adapt_checks(checks, live.mode),
        head_info,
        clock,
        ignored,
        merge=merge,
        finding_log=finding_log,
        timeout_causes=timeout_causes,
    )
