"""The findings of the doctor: what is wrong with this head, and what to do."""

from dataclasses import replace
from pathlib import Path

from msgspec import structs

from agent.base.api.wire import Changed
from agent.base.threads import JOURNAL_READER
from agent.doctor import support_data
from agent.doctor.doctor import Doctor
from agent.doctor.finding import Finding
from agent.doctor.wire import (
    COLLECT_SUPPORT_FILES,
    FOLLOW_REPORT,
    IGNORE_FINDING,
    SHOW_REPORT,
    UNIGNORE_FINDING,
    Report,
    without_measurements,
)
from agent.web.connections.event_streams import EVENT_STREAM_TYPE, snapshot_stream
from agent.web.request.audit import Audit
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess

MAX_REPORT_AGE = 5.0
"""Seconds for which all event streams share one report."""


@Route(SHOW_REPORT, RouteAccess.KNOWN_HEAD, is_polled=True)
async def show_report(request: RequestContext, doctor: Doctor) -> Result[Report]:
    """Show the findings and measurements of this head. Only the Unix socket shows paths."""
    return Result(_for_caller(request, await doctor.examine(local=request.caller.local)))


@Route(FOLLOW_REPORT, RouteAccess.KNOWN_HEAD, media_types=(EVENT_STREAM_TYPE,))
async def follow_report(request: RequestContext, doctor: Doctor) -> Result:
    """Follow the same report as Server-Sent Events: the whole report first, and again after each change."""

    async def read() -> tuple[Report, Report]:
        report = _for_caller(request, await doctor.examine(local=request.caller.local, max_age=MAX_REPORT_AGE))
        return report, without_measurements(report)

    return await request.stream(snapshot_stream("report", read))


@Route(IGNORE_FINDING, RouteAccess.KNOWN_HEAD, audit=Audit("ignore", "ignored", "a finding< [{finding}]>"))
async def ignore_finding(request: RequestContext, doctor: Doctor) -> Result[Finding]:
    """Ignore a finding of GET /head/doctor, by its `id`, until it gets worse or comes back."""
    request.audit_fields["finding"] = request.path_param("id")
    finding, changed = await doctor.ignore(request.path_param("id"), local=request.caller.local)
    request.record_outcome(changed=changed)
    return Result(replace(finding, journal=()), meta=Changed(changed=changed))


@Route(UNIGNORE_FINDING, RouteAccess.KNOWN_HEAD, audit=Audit("stop", "stopped", "ignoring a finding< [{finding}]>"))
async def unignore_finding(request: RequestContext, doctor: Doctor) -> Result[str]:
    """Stop ignoring a finding."""
    request.audit_fields["finding"] = request.path_param("id")
    await doctor.unignore(request.path_param("id"))
    return Result(request.path_param("id"))


@Route(COLLECT_SUPPORT_FILES, RouteAccess.KNOWN_HEAD, audit=Audit("collect", "collected", "the files for a report"))
async def collect_support_files(request: RequestContext, config_path: Path) -> Result[dict[str, str]]:
    """Collect this head's configuration and journal for support, by file name. Secrets are masked."""
    request.record_outcome(changed=False)
    return Result(await JOURNAL_READER.run(support_data.collect_files, config_path))


def _for_caller(request: RequestContext, report: Report) -> Report:
    """Keep the lines of programs from a caller without a certificate. Every user of a head has its address."""
    if request.caller.authenticated_by != "address":
        return report
    return structs.replace(report, findings=tuple(replace(finding, journal=()) for finding in report.findings))


def routes(doctor: Doctor, config_path: Path) -> list[Route]:
    """Return the routes of the doctor."""
    return [
        show_report.bind(doctor),
        follow_report.bind(doctor),
        ignore_finding.bind(doctor),
        unignore_finding.bind(doctor),
        collect_support_files.bind(config_path),
    ]
