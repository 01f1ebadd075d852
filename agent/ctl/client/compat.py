"""Answers of an agent of 0.2, which may run after an upgrade, or on another head. They get today's fields."""

from __future__ import annotations

from typing import Any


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
