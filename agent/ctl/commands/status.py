"""cw-headctl status."""

from __future__ import annotations

import calendar
import time
from argparse import ArgumentParser, Namespace
from typing import Any
from urllib.parse import quote

from agent.base.formatting import format_bytes
from agent.ctl.agent_client import DOCTOR_TIMEOUT, AgentEndpoint, get_doctor_report, request
from agent.ctl.display.output import format_count
from agent.ctl.findings import format_findings, read_findings
from agent.ctl.head_lookup import find_roles, name_heads
from agent.ctl.parser import set_command
from agent.ctl.result import CommandResult, after_changes, degraded_if
from agent.ctl.screen import Extra, Table, Variant
from agent.ctl.services.grid import ask_heads, find_troubled, format_grid
from agent.doctor.finding import Finding, Level, sort_findings

_ALL_WELL = "Everything is well."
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
    if not (arguments.all_heads or arguments.json):
        _add_services(result, arguments.agent)
    return result


def _add_services(result: CommandResult, agent: AgentEndpoint) -> None:
    """Add the grid of the services. The findings are those of one head, so point to other heads with problems."""
    heads, own = result.data.get("heads") or [], result.data.get("uid")
    found = ask_heads(agent, [head["uid"] for head in heads if head["state"] != "down" or head["uid"] == own], own)
    grid = format_grid(dict(sorted(_name_heads(heads).items(), key=lambda item: item[1])), found)
    if troubled := [uid for uid in find_troubled(found) if uid != own]:
        command = f"cw-headctl --head {troubled[0]} status" if len(troubled) == 1 else "cw-headctl --all-heads status"
        grid.append(f"A service on {', '.join(troubled)} needs attention. To see why: {command}")
        result.summary = [
            Variant(line, "This head is well, but a service on another one is not.") if line == _ALL_WELL else line
            for line in result.summary
        ]
    result.footer = ["", *grid] if grid else []


def _name_heads(heads: list[dict[str, Any]]) -> dict[str, str]:
    return name_heads({head["uid"]: head for head in heads})


def format_report(report: dict[str, Any], now: float) -> CommandResult:
    """Format the report of one head. `now` is a Unix time."""
    problems, ignored = _find_problems(report)
    heads, uid, version = report.get("heads") or [], report.get("uid"), f"version {report.get('version')}"
    title = [uid if heads else "this head", version]
    if len(heads) > 1:
        title += [f"cluster of {len(heads)}", report.get("standing")]
    first = f"{report.get('description') or 'this head'}  {uid}  {version}"
    header: list[str] = [Variant(first, ", ".join(filter(None, title)))]
    if report.get("cluster"):
        header.append(Variant(", ".join(filter(None, (f"cluster {report['cluster']}", report.get("standing"))))))
    count = f"{format_count(len(problems), 'thing')} to act on:" if problems else _ALL_WELL
    summary = [count, *format_findings(problems)]
    if ignored:
        summary += ["", "Ignored (--unignore ID counts one again):", *format_findings(ignored)]
    details = {
        "database": _format_database(report.get("database"), report.get("members")),
        "voters": _format_voters(report.get("members") or {}, heads),
        "file store": _format_store(report.get("store")),
        "trash": _format_trash(report.get("store")),
        "certificate": _format_certificate(report.get("certificate")),
        "last backup": _format_backup(report.get("backup"), now),
    }
    lines = [""]
    if services := report.get("services"):
        lines.append(Variant(*(f"{'services':<12} {_format_services(services, word)}" for word in ("up", "ready"))))
    else:
        lines.append(Variant(None, f"{'services':<12} unknown"))
    for name, text in details.items():
        line = f"{name:<12} {text}"
        lines += [Variant(line) if name == "voters" else line] if text else []  # A terminal has the roles in the table.
    if path := (report.get("backup") or {}).get("path"):
        lines.append(Variant(f"{'':<12} {path}"))
    roles = find_roles(report.get("members"))
    rows = _head_rows(heads)
    screen = [(uid, state, roles.get(uid), heard, version) for _, state, heard, version, uid in rows]
    return CommandResult(
        report,
        ("head", "state", "heard by", "version", "uid"),
        rows,
        lines,
        degraded_if(problems),
        [*header, ""],
        screen=Table(("head", "state", "role", "heard by", Extra("version")), screen),
        summary=summary,
    )


def format_report_row(report: dict[str, Any], now: float) -> CommandResult:
    """Format the report as one row of a table of heads."""
    problems, ignored = _find_problems(report)
    database, members = report.get("database"), report.get("members")
    store, certificate = report.get("store"), report.get("certificate")
    services = report.get("services")
    row = (
        problems[0].level if problems else "ok",
        _format_services(services, "up"),
        database and database["kind"] + (f", {members['well']} of {members['voters']}" if members else ""),
        store and f"{store['used']:.0f} %",
        certificate and format_count(certificate["days"], "day"),
        _format_backup(report.get("backup"), now).rpartition(", ")[2],
    )
    columns = ("status", "services", "database", "store", "certificate", "last backup")
    ready = _format_services(services and {**services, "paused": None}, "ready") or "unknown"
    screen = Table((*columns[:4], Extra("cert"), Extra("backup")), [(row[0], ready, *row[2:])])
    lines = format_findings([*problems, *ignored])
    return CommandResult(report, columns, [row], lines, degraded_if(problems), screen=screen)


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


def _format_services(services: dict[str, Any] | None, word: str) -> str | None:
    """`word` follows the count. Programs know it as "up"."""
    if not services:
        return None
    parts = [f"{services['up']} of {services['all']} up"]
    if "expected" in services:  # An agent of 0.2 counts services that need not run, too.
        parts = [f"{services['ready']} of {services['expected']} {word}"]
    for name, until in (services.get("paused") or {}).items():
        parts.append(f"restarts{'' if name == '*' else f' of {name}'} paused until {until[:16]}Z")
    return "; ".join(parts)


def _format_database(database: dict[str, Any] | None, members: dict[str, Any] | None) -> str | None:
    if not database:
        return None
    parts = [database["kind"] + (" of the site" if database["adopted"] else ""), format_bytes(database["size"])]
    if members:
        spare = members["well"] - members["voters"] // 2 - 1
        parts.append(f"{members['well']} of {format_count(members['voters'], 'voter')}")
        parts.append(f"{spare} may fail" if spare > 0 else "none may fail")
    if database["age"] is not None:
        parts.append(f"read {database['age']:.0f} s ago")
    return ", ".join(parts)


def _format_voters(members: dict[str, Any], heads: list[dict[str, Any]]) -> str:
    names = _name_heads(heads)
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
