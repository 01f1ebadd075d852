"""Answers of an agent of 0.2 or 0.3, which may run after an upgrade, or on another head. They get today's fields."""

from __future__ import annotations

import shlex
from dataclasses import asdict
from functools import reduce
from itertools import groupby
from typing import Any

from agent.base.text.advice import Command, Message, command

_STATES = {"activating": "starting", "deactivating": "stopping", "failed": "failed", "inactive": "stopped"}


def is_old_version(version: str | None) -> bool:
    """Return whether an agent of this version is older than 0.3.0. The first release does not report its version."""
    return version is None or version.startswith("0.2.")


def add_missing_fields(route: str, envelope: dict[str, Any]) -> None:
    """Add the fields that the commands read and that a successful answer lacks."""
    path = route.partition("?")[0]
    rows = envelope.get("data")
    if not isinstance(rows, list):
        rows = [rows]
    for row in rows:
        if isinstance(row, dict):
            _complete_row(path, row)
    _complete_envelope(path, envelope)


def complete_service(row: dict[str, Any]) -> dict[str, Any]:
    """Return a row of GET /head/services with today's fields."""
    if "state" not in row:
        return _assess(row)
    if row["command"] and "command_steps" not in row:  # 0.3.0. --head and --dev must adapt its command, too.
        parts = groupby(shlex.split(row["command"]), "&&".__eq__)
        line = reduce(Command.then, [command(*words) for is_operator, words in parts if not is_operator])
        return {**row, "command": str(line), "command_steps": list(map(asdict, Message.of(line).steps))}
    return row


def complete_service_details(details: dict[str, Any]) -> dict[str, Any]:
    """Return the data of GET /head/service/NAME with today's fields."""
    service = complete_service(details["service"])
    if "state" not in details["service"]:
        if service["sub_state"].startswith("auto-restart"):
            service["state"] = "crashing"
        elif service["state"] == "stopped" and details["triggers"]:
            service["state"] = "idle"
    return {"journal": (), **details, "service": service}


def complete_service_result(result: dict[str, Any]) -> dict[str, Any]:
    """Return a result of POST /head/services with today's fields. An agent of 0.2 does not report what has changed."""
    actions = [{"changed": step["result"] != "skipped", **step} for step in result["actions"]]
    return {"changed": True, **result, "actions": actions}


def _assess(row: dict[str, Any]) -> dict[str, Any]:
    """Derive the state of a service from systemd's, for an agent of 0.2."""
    is_up = row["status"] == "up"
    should_run = row.get("should_run", False)
    active_state = row["active_state"]
    if row.get("starting"):
        state = "starting"
    elif active_state in _STATES:
        state = _STATES[active_state]
    elif is_up:
        state = "ready"
    else:
        state = "unknown"
    return {
        "type": "",
        "starting": False,
        "should_run": should_run,
        **row,
        "state": state,
        "reason": f"systemd calls it {active_state}; an agent of 0.2 reports no more",
        "level": "failed" if should_run and not is_up else "ok",
        "command": None,
        "expected": is_up or should_run,
        "possible_actions": (),
    }


def _complete_envelope(path: str, envelope: dict[str, Any]) -> None:
    data = envelope.get("data")
    meta = envelope.get("meta", {})
    if path in ("/head/files/unused", "/head/files/remove"):
        kept = envelope.get("kept", [])
        _set_defaults(meta, kept=kept, kept_total=len(kept), skipped=[], unmatched_keep=[])
        for file in (*meta["kept"], *meta["skipped"]):
            _set_defaults(file, command=_former_command(file["reason"]))
    elif path == "/head/files/missing":
        _set_defaults(meta, incomplete=0, missing_objects=[])
    elif path == "/heads/down":
        _set_defaults(meta, alone=False)
    elif path == "/head/files/restore":
        _set_defaults(envelope, other_copies=[])
    elif path == "/head/files/references" and isinstance(data, list):
        unknown = {"kind": "", "uid": "", "name": None, "field": ""}
        envelope["data"] = [{"filename": row, **unknown} if isinstance(row, str) else row for row in data]


def _complete_row(path: str, row: dict[str, Any]) -> None:
    if path == "/head/doctor":
        if services := row.get("services"):
            _set_defaults(services, ready=services["up"], expected=services["all"])
        _set_defaults(row.get("backup") or {}, path=None)
        for finding in row.get("findings", ()):
            _set_defaults(finding, id=None, ignored=False, cause=_former_cause(finding), command=None)
    elif path == "/head/services" and "active_state" in row:
        _set_defaults(row, starting=False, should_run=row.get("enabled") == "enabled")
    elif path == "/head/files/missing":
        _set_defaults(row, found=None)
    elif path == "/database/backups":
        _set_defaults(row, path=row.get("name"))
    elif path == "/database/restore":
        _set_defaults(row, names=[], total=0, until="", everything=False)
    elif path == "/database/recover":
        _set_defaults(row, source="copy", reason="")
    elif path == "/database/load":
        _set_defaults(row["plan"] if "written" in row else row, warnings=[])
    if path.startswith("/database/") and isinstance(backup := row.get("backup"), dict):
        _set_defaults(backup, path="")


def _former_command(reason: str) -> str | None:
    """Return the command that only the text of a reason has."""
    return reason.partition("Run: ")[2].partition(". If that does not help")[0] or None


def _former_cause(finding: dict[str, Any]) -> str | None:
    """Return the cause of a finding that has none, as far as a command decides on it."""
    if finding["check"] == "configuration" and finding["level"] == "failed":
        return "configuration-invalid"
    return None


def _set_defaults(fields: dict[str, Any], **defaults: Any) -> None:
    for name, value in defaults.items():
        fields.setdefault(name, value)
