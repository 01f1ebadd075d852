"""Findings about this machine, from the properties of units, files and the configuration. Pure functions."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from agent.base.disks.mounts import MissingMount
from agent.base.host.python_modules import MissingModules
from agent.base.text.advice import Command, Message, Part, Text, command, ctl, systemctl
from agent.config.system_files import ADMIN_GROUP, ETCD_UNIT, SERVICE_UNIT, SOCKET_UNIT
from agent.ctl.host.start_steps import StartFailure, describe_failure, recommend_remedy
from agent.doctor.configuration_findings import invalid_configuration, unapplied_configuration, unusable_ssh_key
from agent.doctor.finding import THIS_HEAD, Cause, Finding, Level, failed, ok, reword, warning

UNITS = (SERVICE_UNIT, SOCKET_UNIT, ETCD_UNIT, "polkit.service", "etcd.service")
PROPERTIES = (
    "Id",
    "LoadState",
    "ActiveState",
    "SubState",
    "Result",
    "ExecMainStatus",
    "ExecCondition",
    "ExecStartPre",
    "FragmentPath",
    "DropInPaths",
    "NRestarts",
    "UnitFileState",
    "NeedDaemonReload",
)
_START = systemctl("start", SOCKET_UNIT, SERVICE_UNIT)
_RESTART = systemctl("restart", SERVICE_UNIT)
_SETUP = ctl("setup", root=True)
_EX_CONFIG = "78"

UnitProperties = Mapping[str, Mapping[str, str]]
"""The properties of `systemctl show`, by unit."""


def parse_units(output: str) -> dict[str, dict[str, str]]:
    """Parse the output of `systemctl show` for several units."""
    units = {}
    for block in output.strip().split("\n\n"):
        properties: dict[str, str] = {}
        for name, value in (line.split("=", 1) for line in block.split("\n") if "=" in line):
            properties[name] = properties.get(name, "") + value  # Each command of a setting has its own line.
        if "Id" in properties:
            units[properties["Id"]] = properties
    return units


def systemctl_unavailable() -> list[Finding]:
    """Return the finding for a systemctl that does not answer."""
    todo = Message(
        t"see `{command('systemctl', 'status', 'dbus')}`; root can ask systemd without D-Bus: run this with sudo"
    )
    return [warning("units", "systemd", "systemctl does not answer", todo, cause="systemd-away")]


def hung_agent_hint(findings: Sequence[Finding]) -> Message | None:
    """Return the next step for an agent that does not answer. None if a finding about the machine has one."""
    problems = {finding.check for finding in findings if finding.level is not Level.OK}
    if problems & {"agent", "socket", "systemd", "units"}:
        return None
    return Message(t"systemd restarts a hung agent within a minute. To restart it now: `{_RESTART}`")


def failed_unit(units: UnitProperties) -> str:
    """Return the unit whose errors say why the agent does not run: the socket if it could not be opened."""
    if _cannot_listen(units):
        return SOCKET_UNIT
    return SERVICE_UNIT


def _cannot_listen(units: UnitProperties) -> bool:
    socket = units.get(SOCKET_UNIT, {})
    return (socket.get("ActiveState"), socket.get("Result")) == ("failed", "resources")


def check_service(
    units: UnitProperties, config_error: Text | None, errors: Sequence[str], failure: StartFailure | None = None
) -> list[Finding]:
    """Check whether the agent runs. `errors` are the last errors in its journal."""
    unit = units.get(SERVICE_UNIT, {})
    if finding := _check_loaded(unit):
        return [finding]
    if unit.get("ActiveState") == "active":
        return [_check_enabled(unit)]
    # While systemd starts the unit, the exit status may be that of an earlier run.
    if unit.get("ExecMainStatus") == _EX_CONFIG and unit.get("ActiveState") != "activating":
        return [_explain_config_exit(config_error)]
    last_error = f"; its last error: {errors[-1]}" if errors else ""
    if _cannot_listen(units):
        return [_explain_closed_socket(last_error)]
    finding = _explain_inactive(unit, config_error, last_error)
    if failure:
        detail = Message.of(describe_failure(failure), last_error)
        finding = reword(replace(finding, command=None), detail=detail, todo=recommend_remedy(failure))
    return [finding]


def failed_etcd_start(failure: StartFailure) -> Finding:
    """Return the finding for an etcd that systemd could not run."""
    return failed("etcd", ETCD_UNIT, describe_failure(failure), recommend_remedy(failure), cause="etcd-not-started")


def _check_loaded(unit: Mapping[str, str]) -> Finding | None:
    if unit.get("LoadState") in (None, "not-found"):
        todo = Message(t"install the package clusterware-head-agent. If pip has installed it, run as root `{_SETUP}`")
        return failed("agent", SERVICE_UNIT, "the unit is not installed", todo, cause="agent-missing")
    if unit.get("LoadState") == "masked":
        todo = Message(t"`{systemctl('unmask', SERVICE_UNIT)}`, then `{_START}`")
        return failed("agent", SERVICE_UNIT, "the unit is masked: nothing can start it", todo, cause="agent-masked")
    return None


def _explain_config_exit(config_error: Text | None) -> Finding:
    state = "correct now"
    first_step = ""
    if config_error:
        state = "still wrong"
        first_step = "fix this, then "
    detail = f"it ended because of its configuration (status 78), which is {state}"
    return failed("agent", SERVICE_UNIT, detail, Message(t"{first_step}`{_SETUP}`"), cause="agent-failed")


def _explain_closed_socket(last_error: str) -> Finding:
    detail = f"it cannot listen, so the agent is not started{last_error}"
    find = command("ss", "-ltnp", root=True)
    todo = Message(t"find the program that has an address of [api] listen: `{find}`. Fix that, then run `{_START}`")
    return failed("agent", SOCKET_UNIT, detail, todo, cause="socket-closed")


def _explain_inactive(unit: Mapping[str, str], config_error: Text | None, last_error: str) -> Finding:
    state = unit.get("ActiveState")
    show_warnings = command("journalctl", "-u", SERVICE_UNIT, "-p", "warning", "-n", "50")
    todo = Message(t"`{show_warnings}`, then `{_START}`")
    if state in ("activating", "reloading", "refreshing", "deactivating"):
        times = f", restarted {unit['NRestarts']} times" if unit.get("NRestarts", "0") != "0" else ""
        detail = f"it is {state} ({unit.get('SubState')}{times}){last_error}"
        return failed("agent", SERVICE_UNIT, detail, todo, cause="agent-not-ready")
    if state == "failed":
        detail = f"it failed ({unit.get('Result')}, status {unit.get('ExecMainStatus')}){last_error}"
        return failed("agent", SERVICE_UNIT, detail, todo, cause="agent-failed")
    detail = f"it is not running ({state}){last_error}"
    if config_error:
        todo = Message(t"fix the configuration, then `{_SETUP}`")
        return failed("agent", SERVICE_UNIT, detail, todo, cause="agent-stopped")
    fix = _START
    if unit.get("UnitFileState") == "disabled":
        fix = systemctl("enable", "--now", SOCKET_UNIT, SERVICE_UNIT)
    return failed("agent", SERVICE_UNIT, detail, Message(t"`{fix}`"), cause="agent-stopped", command=fix)


def _check_enabled(unit: Mapping[str, str]) -> Finding:
    if unit.get("UnitFileState") in ("enabled", "enabled-runtime"):
        return ok("agent", SERVICE_UNIT, "it runs, and starts at boot")
    detail = "it runs, but is not enabled: it will not start at boot"
    fix = systemctl("enable", SOCKET_UNIT, SERVICE_UNIT)
    return warning("agent", SERVICE_UNIT, detail, Message(t"`{fix}`"), cause="agent-disabled", command=fix)


def check_unit_files(units: UnitProperties) -> list[Finding]:
    """Check whether systemd has loaded the present unit files."""
    stale = [
        name for name in (SERVICE_UNIT, SOCKET_UNIT, ETCD_UNIT) if units.get(name, {}).get("NeedDaemonReload") == "yes"
    ]
    if not stale:
        return [ok("unit files", "systemd", "loaded")]
    todo = Message(t"`{systemctl('daemon-reload')}`, then `{_RESTART}`")
    detail = "changed on disk since systemd loaded them"
    return [warning("unit files", ", ".join(stale), detail, todo, cause="unit-files-changed")]


def check_socket(units: UnitProperties, permissions: tuple[int, str] | None, path: str) -> list[Finding]:
    """Check that only operators can use the socket. `permissions` are its mode and group."""
    fix = systemctl("restart", SOCKET_UNIT, SERVICE_UNIT)
    todo = Message(t"make a new one: `{fix}`")
    if units.get(SOCKET_UNIT, {}).get("ActiveState") not in ("active", None):
        return [failed("socket", SOCKET_UNIT, "it does not listen", todo, cause="socket-closed", command=fix)]
    if permissions is None:
        return [failed("socket", path, "it does not exist", todo, cause="socket-missing", command=fix)]
    if permissions == (0o660, ADMIN_GROUP):
        return [ok("socket", path, f"open to root and the group {ADMIN_GROUP}")]
    mode, group = permissions
    detail = f"its mode is {mode:04o} and its group {group}, not 0660 and {ADMIN_GROUP}"
    finding = failed if mode & 0o007 else warning
    return [finding("socket", path, detail, todo, cause="socket-permissions", command=fix)]


def check_dependencies(units: UnitProperties, *, runs_etcd: bool) -> list[Finding]:
    """Check polkit, and that the distribution's etcd does not run beside the agent's."""
    findings = [_check_polkit(units.get("polkit.service", {}))]
    if units.get("etcd.service", {}).get("ActiveState") == "active" and runs_etcd:
        detail = "the distribution's etcd runs, and the agent does not use it"
        fix = systemctl("mask", "--now", "etcd.service")
        findings.append(warning("etcd", "etcd.service", detail, Message(t"`{fix}`"), cause="second-etcd", command=fix))
    return findings


def _check_polkit(polkit: Mapping[str, str]) -> Finding:
    if polkit.get("LoadState") in (None, "not-found"):
        detail = "it is not installed"
        fix = None
    elif polkit.get("LoadState") == "masked":
        detail = "the unit is masked"
        fix = systemctl("unmask", "polkit.service")
    elif polkit.get("ActiveState") == "failed":
        detail = f"it failed ({polkit.get('Result')})"
        fix = systemctl("restart", "polkit.service")
    else:
        return ok("polkit", "polkit.service", "installed")
    detail += ": the agent cannot start or stop services"
    on_debian = command("apt-get", "install", "polkitd", root=True)
    on_rhel = command("dnf", "install", "polkit", root=True)
    todo = Message(t"`{fix}`") if fix else Message(t"`{on_debian}`, or `{on_rhel}`")
    return failed("polkit", "polkit.service", detail, todo, cause="polkit-unavailable", command=fix)


def check_ssh_key(problem: str | None, path: str, origin: str = "") -> list[Finding]:
    """Check the SSH key that signs tokens. `problem` says why it cannot be used. `origin` is from `Config.cite`."""
    if problem is None:
        return [ok("SSH key", path, "it signs this head's tokens")]
    return [unusable_ssh_key(path, f"cannot be used{origin}: {problem}")]


def check_clock_sync(*, synchronized: bool | None) -> list[Finding]:
    """Check whether something synchronizes the clock. None means unknown."""
    if synchronized is False:
        todo = Message(
            t"if this head is the site's source of time, this is expected, and the trash still expires. Otherwise "
            t"run `{systemctl('enable', '--now', 'chronyd')}` (chrony on Debian), and see whether it has a server: "
            t"`{command('chronyc', 'sources')}`"
        )
        return [warning("time sync", THIS_HEAD, "the clock is not synchronized", todo, cause="clock-unsynchronized")]
    detail = "the clock is synchronized" if synchronized else "unknown, as in a container"
    return [ok("time sync", THIS_HEAD, detail)]


def check_versions(running: str | None, installed: str) -> list[Finding]:
    """Check whether the running agent is the installed one."""
    if running is None or running == installed:
        return []
    detail = f"version {running} runs, and {installed} is installed"
    fix = _RESTART
    return [warning("version", SERVICE_UNIT, detail, Message(t"`{fix}`"), cause=Cause.RESTART_NEEDED, command=fix)]


def check_host_name(of_agent: str | None, of_machine: str) -> list[Finding]:
    """Check whether the agent has the machine's name. Its sandbox (ProtectHostname=) hides a change from it."""
    if of_agent in (None, of_machine):
        return []
    detail = f"restart needed: this machine is now {of_machine}, but the agent still uses {of_agent}"
    fix = _RESTART
    return [warning("host name", THIS_HEAD, detail, Message(t"`{fix}`"), cause=Cause.RESTART_NEEDED, command=fix)]


def check_pip_installation(prefix: str, setup: Command, *, is_current: bool, missing: Sequence[str]) -> list[Finding]:
    """Check an installation by pip. `setup` is the command for it, `missing` are programs that the units need."""
    findings = []
    if not is_current:
        detail = "the units are those of another version or directory"
        findings.append(
            warning("installation", prefix, detail, Message(t"`{setup}`"), cause="units-outdated", command=setup)
        )
    if missing:
        detail = f"there is no {' and no '.join(missing)}: systemd cannot reload the agent or its etcd"
        todo = "install the packages procps and iproute2, which some distributions call procps-ng and iproute"
        findings.append(warning("installation", THIS_HEAD, detail, todo, cause="program-missing"))
    return findings or [ok("installation", prefix, "the units run this installation")]


def check_python_modules(missing: MissingModules | None) -> list[Finding]:
    """Check the Python of an installation by pip. The build of a package refuses one that lacks a module."""
    if missing is None:
        return []
    return [warning("installation", THIS_HEAD, missing.detail, missing.todo, cause="module-missing")]


def missing_mount(mount: MissingMount) -> Finding:
    """Return the finding for a file system of the store or of the state that is not mounted."""
    fix = mount.command
    detail = "it is not mounted, so the agent cannot use its directory there"
    if mount.is_noauto:
        todo = Message(
            t"it has noauto in fstab, so check whether another head has that disk. On a standby, ignore this"
        )
        return failed("mount", str(mount.point), detail, todo, cause="not-mounted")
    todo = Message(
        t"run `{fix}`. If that file system no longer exists, remove its line in /etc/fstab or its mount unit"
    )
    return failed("mount", str(mount.point), detail, todo, cause="not-mounted", command=fix)


def check_configuration(error: Text | None, pending: Sequence[Text], path: str) -> list[Finding]:
    """Check the configuration file. `pending` says what was not applied yet."""
    if error is not None:
        return [invalid_configuration(path, _without_path(error, path), is_running=False)]
    if pending:
        return [unapplied_configuration("configuration", path, Message.join("; ", pending))]
    return [ok("configuration", path, "valid and applied")]


def _without_path(error: Text, path: str) -> Message:
    """An error begins with FILE or FILE:LINE, as that of a compiler. The subject of the finding names the file."""
    place, *rest = Message.of(error).parts
    if isinstance(place, Part):
        place = replace(place, text=re.sub(r"^:(\d+)", r"line \1", place.text.removeprefix(path)).removeprefix(": "))
    return Message.of(place, *rest)
