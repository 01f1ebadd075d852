"""Findings about this machine, from the properties of units, files and the configuration. Pure functions."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from agent.config.system_files import ETCD_UNIT, SERVICE_UNIT, SOCKET_UNIT
from agent.ctl.findings import Finding, make_finding

UNITS = (SERVICE_UNIT, SOCKET_UNIT, ETCD_UNIT, "polkit.service", "etcd.service")
PROPERTIES = (
    "Id",
    "LoadState",
    "ActiveState",
    "SubState",
    "Result",
    "ExecMainStatus",
    "NRestarts",
    "UnitFileState",
    "NeedDaemonReload",
)
_EX_CONFIG = "78"
_ADMIN_GROUP = "clusterware-admin"

UnitProperties = Mapping[str, Mapping[str, str]]
"""The properties of `systemctl show`, by unit."""


def parse_units(output: str) -> dict[str, dict[str, str]]:
    """Parse the output of `systemctl show` for several units."""
    units = {}
    for block in output.strip().split("\n\n"):
        properties = dict(line.split("=", 1) for line in block.splitlines() if "=" in line)
        if "Id" in properties:
            units[properties["Id"]] = properties
    return units


def systemctl_unavailable() -> list[Finding]:
    """Return the finding for a systemctl that does not answer."""
    todo = "see `systemctl status dbus`; root can ask systemd without D-Bus: run this with sudo"
    return [make_finding("warning", "units", "systemd", "systemctl does not answer", todo)]


def hung_agent_hint(findings: Sequence[Finding]) -> str | None:
    """Return the next step for an agent that does not answer. None if a finding about the machine has one."""
    if any(one["check"] in ("agent", "socket", "systemd", "units") and one["level"] != "ok" for one in findings):
        return None
    return f"systemd restarts a hung agent within a minute. To restart it now: `systemctl restart {SERVICE_UNIT}`"


def failed_unit(units: UnitProperties) -> str:
    """Return the unit whose errors say why the agent does not run: the socket if it could not be opened."""
    return SOCKET_UNIT if _cannot_listen(units) else SERVICE_UNIT


def _cannot_listen(units: UnitProperties) -> bool:
    socket = units.get(SOCKET_UNIT, {})
    return (socket.get("ActiveState"), socket.get("Result")) == ("failed", "resources")


def check_service(units: UnitProperties, config_error: str | None, errors: Sequence[str]) -> list[Finding]:
    """Check whether the agent runs. `errors` are the last errors in its journal."""
    unit = units.get(SERVICE_UNIT, {})
    state, result, status = (unit.get(name) for name in ("ActiveState", "Result", "ExecMainStatus"))
    last_error = f"; its last error: {errors[-1]}" if errors else ""
    start = f"`systemctl start {SOCKET_UNIT} {SERVICE_UNIT}`"
    subject = SERVICE_UNIT
    todo = f"`journalctl -u {SERVICE_UNIT} -p warning -n 50`, then {start}"
    if unit.get("LoadState") in (None, "not-found"):
        detail = "the unit is not installed"
        todo = "install the package clusterware-head-agent. If pip has installed it, run `cw-headctl setup` as root"
    elif unit.get("LoadState") == "masked":
        detail, todo = "the unit is masked: nothing can start it", f"`systemctl unmask {SERVICE_UNIT}`, then {start}"
    elif state == "active":
        return [_check_enabled(unit)]
    elif status == _EX_CONFIG and state != "activating":
        wrong = "still wrong" if config_error else "correct now"
        detail = f"it ended because of its configuration (status 78), which is {wrong}"
        todo = f"{'fix this, then ' if config_error else ''}`cw-headctl setup`"
    elif _cannot_listen(units):
        subject, detail = SOCKET_UNIT, f"it cannot listen, so the agent is not started{last_error}"
        todo = f"`ss -ltnp` shows which program has an address of [api] listen; fix that, then {start}"
    elif state in ("activating", "reloading", "deactivating"):
        times = f", restarted {unit['NRestarts']} times" if unit.get("NRestarts", "0") != "0" else ""
        detail = f"it is {state} ({unit.get('SubState')}{times}){last_error}"
    elif state == "failed":
        detail = f"it failed ({result}, status {status}){last_error}"
    else:
        detail, todo = f"it is not running ({state}){last_error}", start
        if config_error:
            todo = "fix the configuration, then `cw-headctl setup`"
        elif unit.get("UnitFileState") == "disabled":
            todo = start.replace("systemctl start", "systemctl enable --now")
    return [make_finding("failed", "agent", subject, detail, todo)]


def _check_enabled(unit: Mapping[str, str]) -> Finding:
    if unit.get("UnitFileState") in ("enabled", "enabled-runtime"):
        return make_finding("ok", "agent", SERVICE_UNIT, "it runs, and starts at boot")
    todo = f"`systemctl enable {SOCKET_UNIT} {SERVICE_UNIT}`"
    return make_finding(
        "warning", "agent", SERVICE_UNIT, "it runs, but is not enabled: it will not start at boot", todo
    )


def check_unit_files(units: UnitProperties) -> list[Finding]:
    """Check whether systemd has loaded the present unit files."""
    stale = [
        name for name in (SERVICE_UNIT, SOCKET_UNIT, ETCD_UNIT) if units.get(name, {}).get("NeedDaemonReload") == "yes"
    ]
    if not stale:
        return [make_finding("ok", "unit files", "systemd", "loaded")]
    todo = f"`systemctl daemon-reload`, then `systemctl restart {SERVICE_UNIT}`"
    return [make_finding("warning", "unit files", ", ".join(stale), "changed on disk since systemd loaded them", todo)]


def check_socket(units: UnitProperties, permissions: tuple[int, str] | None, path: str) -> list[Finding]:
    """Check that only operators can use the socket. `permissions` are its mode and group."""
    todo = f"`systemctl restart {SOCKET_UNIT} {SERVICE_UNIT}` makes a new one"
    if units.get(SOCKET_UNIT, {}).get("ActiveState") not in ("active", None):
        return [make_finding("failed", "socket", SOCKET_UNIT, "it does not listen", todo)]
    if permissions is None:
        return [make_finding("failed", "socket", path, "it does not exist", todo)]
    if permissions == (0o660, _ADMIN_GROUP):
        return [make_finding("ok", "socket", path, f"open to root and the group {_ADMIN_GROUP}")]
    mode, group = permissions
    detail = f"its mode is {mode:04o} and its group {group}, not 0660 and {_ADMIN_GROUP}"
    return [make_finding("failed" if mode & 0o007 else "warning", "socket", path, detail, todo)]


def check_dependencies(units: UnitProperties, *, runs_etcd: bool) -> list[Finding]:
    """Check polkit, and that the distribution's etcd does not run beside the agent's."""
    polkit, findings = units.get("polkit.service", {}), []
    effect = "the agent cannot start or stop services"
    if polkit.get("LoadState") in (None, "not-found"):
        detail, todo = "it is not installed", "`apt-get install polkitd`, or `dnf install polkit`"
    elif polkit.get("LoadState") == "masked":
        detail, todo = "the unit is masked", "`systemctl unmask polkit.service`"
    elif polkit.get("ActiveState") == "failed":
        detail, todo = f"it failed ({polkit.get('Result')})", "`systemctl restart polkit.service`"
    else:
        detail, todo = "installed", ""
    if todo:
        findings.append(make_finding("failed", "polkit", "polkit.service", f"{detail}: {effect}", todo))
    else:
        findings.append(make_finding("ok", "polkit", "polkit.service", detail))
    if units.get("etcd.service", {}).get("ActiveState") == "active" and runs_etcd:
        detail = "the distribution's etcd runs, and the agent does not use it"
        todo = "`systemctl mask --now etcd.service`"
        findings.append(make_finding("warning", "etcd", "etcd.service", detail, todo))
    return findings


def check_ssh_key(problem: str | None, path: str) -> list[Finding]:
    """Check the SSH key that signs tokens. `problem` says why it cannot be used."""
    if problem is None:
        return [make_finding("ok", "SSH key", path, "it signs this head's tokens")]
    todo = f"`ssh-keygen -A` makes host keys; or set another in [auth] ssh_key; then `systemctl restart {SERVICE_UNIT}`"
    return [make_finding("failed", "SSH key", path, f"cannot be used: {problem}", todo)]


def check_clock_sync(*, synchronized: bool | None) -> list[Finding]:
    """Check whether something synchronizes the clock. None means unknown."""
    if synchronized is False:
        todo = "`systemctl enable --now chronyd` (chrony on Debian), then `chronyc tracking`"
        return [make_finding("warning", "time sync", "this head", "the clock is not synchronized", todo)]
    detail = "the clock is synchronized" if synchronized else "unknown, as in a container"
    return [make_finding("ok", "time sync", "this head", detail)]


def check_versions(running: str | None, installed: str) -> list[Finding]:
    """Check whether the running agent is the installed one."""
    if running is None or running == installed:
        return []
    detail = f"version {running} runs, and {installed} is installed"
    return [make_finding("warning", "version", SERVICE_UNIT, detail, f"`systemctl restart {SERVICE_UNIT}`")]


def check_pip_installation(prefix: str, setup: str, *, is_current: bool, missing: Sequence[str]) -> list[Finding]:
    """Check an installation by pip. `setup` is the command for it, `missing` are programs that the units need."""
    findings = []
    if not is_current:
        detail = "the units are those of another version or directory"
        findings.append(make_finding("warning", "installation", prefix, detail, f"`{setup}`"))
    if missing:
        detail = f"there is no {' and no '.join(missing)}: systemd cannot reload the agent or its etcd"
        todo = "install the packages procps and iproute2, which some distributions call procps-ng and iproute"
        findings.append(make_finding("warning", "installation", "this head", detail, todo))
    return findings or [make_finding("ok", "installation", prefix, "the units run this installation")]


def check_configuration(error: str | None, pending: Sequence[str], path: str) -> list[Finding]:
    """Check the configuration file. `pending` says what was not applied yet."""
    if error is not None:
        detail = re.sub(r"^:(\d+)", r"line \1", error.removeprefix(path)).removeprefix(": ")
        return [make_finding("failed", "configuration", path, detail, "fix this, then `cw-headctl setup`")]
    if pending:
        todo = "`cw-headctl config apply`, then the command that it prints"
        return [make_finding("warning", "configuration", path, "; ".join(pending), todo)]
    return [make_finding("ok", "configuration", path, "valid and applied")]
