"""cw-headctl doctor."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace
from dataclasses import asdict
from functools import partial
from typing import Any

from agent.base.advice import Command, Message, ctl
from agent.base.basic_endpoints import LIST_MISSING, LIST_UNUSED, SEARCH_PROGRESS
from agent.ctl.client.agent_info import get_doctor_report
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.failures import DOCTOR_HINT
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.findings import format_findings, read_findings, summarize
from agent.ctl.commands.shared.options import add_config_option
from agent.ctl.display.blocks import Variant
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.host.host_checks import run_host_checks
from agent.ctl.host.host_findings import hung_agent_hint
from agent.doctor.finding import (
    ETCD_VERSION_CHECK,
    OPEN_FILES_CHECK,
    THIS_HEAD,
    Cause,
    Finding,
    Level,
    failed,
    reword,
    sort_findings,
    worst_level,
)

_SCAN_TIMEOUT = 3.0
"""Seconds. The result of a longer scan is in the next report."""


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, run_doctor)
    add_config_option(parser)
    parser.add_argument("--verbose", "-v", action="store_true", help="also show the checks that found no problem")


def run_doctor(arguments: Namespace) -> CommandResult:
    """Show the findings of the agent and, for this head, those of systemd, the journal and the configuration.

    Degraded if a check is not ok, unreachable if no agent answers.
    """
    agent = arguments.agent
    report: dict[str, Any] = {}
    problem_status = ExitStatus.DEGRADED
    is_scanned = _scan_store(agent)
    try:
        report = get_doctor_report(agent, "examine the head")
        findings = read_findings(report)
    except CliError as err:
        if agent.head or err.exit_status is ExitStatus.DENIED:
            raise
        problem_status = err.exit_status
        detail = err.reason if err.hint == DOCTOR_HINT else err.message
        findings = [failed("connection", THIS_HEAD, detail, None, cause=err.code or "unreachable")]
    if arguments.dev_directory:  # It has no units and no files on this machine.
        if problem_status is ExitStatus.UNREACHABLE:
            start = Command(("clusterware-head-agent", "--dev", str(arguments.dev_directory)))
            findings = [reword(findings[0], todo=Message("`{}`", start))]
    elif not agent.head:
        on_host = run_host_checks(agent.socket, arguments.config, report.get("version"))
        if problem_status is ExitStatus.UNREACHABLE:
            findings = [reword(findings[0], todo=hung_agent_hint(on_host))]
        if any(finding.check == "configuration" for finding in on_host):  # Otherwise this user may not read it.
            findings = [finding for finding in findings if not _is_checked_on_host(finding)]
        findings += on_host
    findings = sort_findings(findings)
    notes = (OPEN_FILES_CHECK, ETCD_VERSION_CHECK)
    notable = [finding for finding in findings if finding.level is not Level.OK or finding.check in notes]
    level = worst_level(findings)
    data = {
        "uid": report.get("uid"),
        "answers": bool(report),
        "level": level,
        "findings": [asdict(finding) for finding in findings],
    }
    summary = summarize(findings)
    if vars(arguments).get("verbose"):
        lines = [*format_findings(findings), summary]
    else:
        hint = "" if arguments.all_heads else " --verbose shows all."
        lines = [*format_findings(notable), Variant(summary, summary + hint) if hint else summary]
    if report and not is_scanned:
        lines.insert(
            -1, Message("The scan of the file store is still running. For its result, run: {}", ctl("files", "unused"))
        )
    return CommandResult(data, lines=lines, exit_status=ExitStatus.OK if level is Level.OK else problem_status)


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
