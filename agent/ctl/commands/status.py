"""cw-headctl status."""

from __future__ import annotations

import calendar
import time
from argparse import ArgumentParser, Namespace
from typing import Any
from urllib.parse import quote

from agent.base.formatting import format_bytes
from agent.ctl.agent_client import DOCTOR_TIMEOUT, get_doctor_report, request
from agent.ctl.findings import format_findings, read_findings
from agent.ctl.output import format_count
from agent.ctl.parser import set_command
from agent.ctl.result import CommandResult, after_changes, degraded_if
from agent.doctor.finding import Finding, Level, sort_findings

_STATE_ORDER = ("down", "unknown", "suspect", "maintenance", "up")


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, show_status)
    parser.add_argument("--ignore", metavar="ID", help="ignore this finding until it gets worse or comes back")
    parser.add_argument("--unignore", metavar="ID", help="count an ignored finding again")


def show_status(arguments: Namespace) -> CommandResult:
    """Show this head, the findings, and the cluster. Degraded if there are findings that are not ignored."""
    changed = False
    for method, finding_id, verb in (("PUT", arguments.ignore, "ignore"), ("DELETE", arguments.unignore, "unignore")):
        if finding_id:
            path = f"/head/doctor/ignored/{quote(finding_id, safe='')}"
            doing = f"{verb} finding {finding_id}"
            with after_changes(changed):
                changed |= request(arguments.agent, method, path, doing=doing, timeout=DOCTOR_TIMEOUT).changed
    with after_changes(changed):
        report = get_doctor_report(arguments.agent, "show the status")
    result = format_report_row(report, time.time()) if arguments.all_heads else format_report(report, time.time())
    result.changed = changed
    return result


def format_report(report: dict[str, Any], now: float) -> CommandResult:
    """Format the report of one head. `now` is a Unix time."""
    problems, ignored = _find_problems(report)
    header = [f"{report.get('description') or 'this head'}  {report.get('uid')}  version {report.get('version')}"]
    if report.get("cluster"):
        header.append(", ".join(filter(None, (f"cluster {report['cluster']}", report.get("standing")))))
    count = f"{format_count(len(problems), 'thing')} to act on:" if problems else "Everything is well."
    header += ["", count, *format_findings(problems)]
    if ignored:
        header += ["", "Ignored (to count one again: cw-headctl status --unignore ID):", *format_findings(ignored)]
    details = {
        "services": _format_services(report.get("services")),
        "database": _format_database(report.get("database"), report.get("members")),
        "held by": _format_voters(report.get("members") or {}, report.get("heads") or []),
        "file store": _format_store(report.get("store")),
        "trash": _format_trash(report.get("store")),
        "certificate": _format_certificate(report.get("certificate")),
        "last backup": _format_backup(report.get("backup"), now),
        "": (report.get("backup") or {}).get("path"),
    }
    return CommandResult(
        report,
        ("head", "state", "heard by", "version", "uid"),
        _head_rows(report.get("heads") or []),
        ["", *(f"{name:<12} {text}" for name, text in details.items() if text)],
        degraded_if(problems),
        [*header, ""],
    )


def format_report_row(report: dict[str, Any], now: float) -> CommandResult:
    """Format the report as one row of a table of heads."""
    problems, ignored = _find_problems(report)
    database, members = report.get("database"), report.get("members")
    store, certificate = report.get("store"), report.get("certificate")
    row = (
        problems[0].level if problems else "ok",
        _format_services(report.get("services")),
        database and database["kind"] + (f", {members['well']} of {members['voters']}" if members else ""),
        store and f"{store['used']:.0f} %",
        certificate and format_count(certificate["days"], "day"),
        _format_backup(report.get("backup"), now).rpartition(", ")[2],
    )
    columns = ("status", "services", "database", "store", "certificate", "last backup")
    return CommandResult(report, columns, [row], format_findings([*problems, *ignored]), degraded_if(problems))


def _find_problems(report: dict[str, Any]) -> tuple[list[Finding], list[Finding]]:
    """Return the findings that are not ok: those that count, and the ignored ones."""
    findings = [finding for finding in sort_findings(read_findings(report)) if finding.level is not Level.OK]
    return [one for one in findings if not one.ignored], [one for one in findings if one.ignored]


def _head_rows(heads: list[dict[str, Any]]) -> list[tuple[Any, ...]]:
    return [
        (
            head["description"] or head["uid"],
            head["state"],
            f"{head['heard_by']} of {head['others']}" if head["others"] else None,
            head["version"],
            head["uid"],
        )
        for head in sorted(heads, key=lambda head: (_STATE_ORDER.index(head["state"]), head["uid"]))
    ]


def _format_services(services: dict[str, Any] | None) -> str | None:
    if not services:
        return None
    parts = [f"{services['up']} of {services['all']} up"]
    for name, until in (services.get("paused") or {}).items():
        parts.append(f"restarts{'' if name == '*' else f' of {name}'} paused until {until[:16]}Z")
    return "; ".join(parts)


def _format_database(database: dict[str, Any] | None, members: dict[str, Any] | None) -> str | None:
    if not database:
        return None
    parts = [database["kind"] + (" of the site" if database["adopted"] else ""), format_bytes(database["size"])]
    if members:
        spare = members["well"] - members["voters"] // 2 - 1
        parts.append(f"{members['well']} of {format_count(members['voters'], 'member')}")
        parts.append(f"{spare} may fail" if spare > 0 else "none may fail")
    if database["age"] is not None:
        parts.append(f"read {database['age']:.0f} s ago")
    return ", ".join(parts)


def _format_voters(members: dict[str, Any], heads: list[dict[str, Any]]) -> str:
    names = {head["uid"]: head["description"] for head in heads}
    voters = [
        (names.get(member["head"]) or member["head"]) + ("" if member["answers"] else " (no answer)")
        for member in members.get("all", [])
        if member["voter"]
    ]
    return ", ".join(sorted(voters))


def _format_store(store: dict[str, Any] | None) -> str | None:
    if not store:
        return None
    text = f"{store['used']:.0f} % used, {format_bytes(store['free'])} free"
    if scan := store.get("scan"):
        text += (
            f"; {format_count(scan['files'], 'file')}, {scan['unused']} unused ({format_bytes(scan['unused_bytes'])})"
        )
    return text


def _format_trash(store: dict[str, Any] | None) -> str | None:
    if not store:
        return None
    if not store["trash_files"]:
        return "empty"
    return f"{format_count(store['trash_files'], 'file')}, {format_bytes(store['trash_bytes'])}"


def _format_certificate(certificate: dict[str, Any] | None) -> str | None:
    if not certificate:
        return None
    return f"good until {certificate['until'][:10]} ({format_count(certificate['days'], 'day')})"


def _format_backup(backup: dict[str, Any] | None, now: float) -> str:
    if not backup:
        return "none yet"
    made = calendar.timegm(time.strptime(backup["made"][:19], "%Y-%m-%dT%H:%M:%S"))
    days = int((now - made) // 86400)
    age = f"{format_count(days, 'day')} ago" if days > 0 else "today"
    return f"{format_bytes(backup['bytes'])}, {age}"
