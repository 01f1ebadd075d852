"""cw-headctl doctor. It imports no msgspec, so that it works where the libraries are broken."""

import socket
from argparse import ArgumentParser
from collections.abc import Iterator, Sequence
from dataclasses import asdict
from functools import partial
from pathlib import Path
from typing import NamedTuple

from agent.base.api.basic_endpoints import LIST_MISSING, LIST_UNUSED, SEARCH_PROGRESS
from agent.base.text.advice import Command, Message, ctl
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.failures import DOCTOR_HINT, NEXT_STEP_HINT
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.findings import AgentReport, format_findings, request_report, summarize
from agent.ctl.commands.shared.options import Arguments, add_config_option
from agent.ctl.display.blocks import Line, Variant
from agent.ctl.display.errors import CliError, ExitStatus, degraded_if
from agent.ctl.display.result import Result
from agent.ctl.host.host_checks import run_host_checks
from agent.ctl.host.host_findings import check_host_name, hung_agent_hint
from agent.doctor.finding import (
    ETCD_VERSION_CHECK,
    OPEN_FILES_CHECK,
    RUNTIME_CHECK,
    THIS_HEAD,
    Cause,
    Finding,
    Level,
    failed,
    reword,
    sort_for_reading,
    worst_level,
)

_SCAN_TIMEOUT = 3.0
"""Seconds. The result of a longer scan is in the next report."""
_ALWAYS_SHOWN = (OPEN_FILES_CHECK, ETCD_VERSION_CHECK, RUNTIME_CHECK)
"""The checks whose findings are of interest even if they are ok."""


class Examination(NamedTuple):
    """The findings about a head, and how to show them."""

    findings: Sequence[Finding]
    has_answered: bool
    is_scanning: bool
    """The findings about files are those of an earlier scan."""
    is_verbose: bool
    is_one_of_many: bool


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, run_doctor)
    add_config_option(parser)
    parser.add_argument("--verbose", "-v", action="store_true", help="also show the checks that found no problem")


def run_doctor(arguments: Arguments) -> Result[Examination]:
    """Show the findings of the agent and, for this head, those of systemd, the journal and the configuration.

    Degraded if a check is not ok, unreachable if no agent answers.
    """
    agent = arguments.agent
    is_scanned = _scan_store(agent)
    failure = None
    try:
        report = request_report(agent, "examine the head")
    except CliError as err:
        if agent.head or err.exit_status is ExitStatus.DENIED:
            raise
        failure = err
        report = AgentReport(uid=None, version=None, findings=[])
    findings = _collect_findings(arguments, report, failure)
    examination = Examination(
        findings,
        has_answered=failure is None,
        is_scanning=failure is None and not is_scanned,
        is_verbose=getattr(arguments, "verbose", False),  # `setup` and `report` lack the option.
        is_one_of_many=arguments.all_heads,
    )
    level = worst_level(findings)
    as_json = {
        "uid": report.uid,
        "answers": examination.has_answered,
        "level": level,
        "findings": [asdict(finding) for finding in findings],
    }
    status = failure.exit_status if failure else degraded_if(level is not Level.OK)
    return Result(examination, render_examination, json=as_json, exit_status=status)


def render_examination(examination: Examination) -> Iterator[Line]:
    """Render the findings that need attention, or all, and count them."""
    shown = examination.findings
    if not examination.is_verbose:
        shown = [finding for finding in shown if finding.level is not Level.OK or finding.check in _ALWAYS_SHOWN]
    yield from format_findings(shown)
    if examination.is_scanning:
        yield Message(t"The scan of the file store is still running. For its result, run: {ctl('files', 'unused')}")
    summary = summarize(examination.findings)
    if examination.is_verbose or examination.is_one_of_many:
        yield summary
    else:
        yield Variant(summary, f"{summary} --verbose shows all.")


def _collect_findings(arguments: Arguments, report: AgentReport, failure: CliError | None) -> list[Finding]:
    """Return the findings of the agent and of this machine, sorted. `failure` is why the report is empty."""
    on_host = []
    if not arguments.agent.head and not arguments.dev_directory:  # With --dev, it has no units and no system files.
        # If the agent cannot use its store, its own finding has the command for the store's mode.
        is_reported = any(finding.check == "files" and finding.level is Level.FAILED for finding in report.findings)
        on_host = run_host_checks(
            arguments.agent.socket, arguments.config, report.version, with_store_mode=not is_reported
        )
        on_host += check_host_name(report.host_name, socket.gethostname())
    of_agent = report.findings
    if failure:
        of_agent = [_explain_failure(failure, on_host, arguments.dev_directory)]
    if any(finding.check == "configuration" for finding in on_host):  # Otherwise this user may not read it.
        of_agent = [finding for finding in of_agent if not _is_checked_on_host(finding)]
    if any(finding.check == "SSH key" and finding.level is not Level.OK for finding in on_host):
        of_agent = [finding for finding in of_agent if finding.cause != "ssh-key-unusable"]
    return sort_for_reading([*of_agent, *on_host])


def _explain_failure(err: CliError, on_host: Sequence[Finding], dev_directory: Path | None) -> Finding:
    """Return the finding for an agent that has sent no report."""
    detail = err.message
    if err.hint in (DOCTOR_HINT, NEXT_STEP_HINT):  # The doctor does not recommend itself.
        detail = err.reason
    finding = failed("connection", THIS_HEAD, detail, None, cause=err.code or "unreachable")
    if err.exit_status is not ExitStatus.UNREACHABLE:
        return finding
    if dev_directory:
        start = Command(("clusterware-head-agent", "--dev", str(dev_directory)))
        return reword(finding, todo=Message(t"`{start}`"))
    return reword(finding, todo=hung_agent_hint(on_host))


def _scan_store(agent: AgentEndpoint) -> bool:
    """Scan the store, because the findings about files are those of the last scan. Returns whether it has ended."""
    get = partial(request, agent, doing="scan the file store", timeout=_SCAN_TIMEOUT)
    try:
        if get(SEARCH_PROGRESS).raw_data:
            return False
        get(LIST_UNUSED)
        get(LIST_MISSING)
    except CliError as err:
        return bool(err.http_status)
    return True


def _is_checked_on_host(finding: Finding) -> bool:
    """Return whether this command checks the same, and as root sees more than the agent."""
    return finding.check == "static files" or finding.cause == Cause.INVALID_CONFIGURATION
