"""Checks of this machine for cw-headctl doctor: systemd, the journal, the configuration and the clock."""

import os
import shutil
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from agent import __version__
from agent.base.disks.mounts import find_missing_mount
from agent.base.host import selinux
from agent.base.host.dev_hint import suggest_dev
from agent.base.host.installation import IS_PIP
from agent.base.host.python_modules import find_missing_modules
from agent.base.text.advice import Command, Message, Text
from agent.config import Config, ConfigError, check_readable, load
from agent.config.auto_file import SSH_KEY
from agent.config.etcd_ports import check_port_changes
from agent.config.lookups import LookupTimeout, find_group_name
from agent.config.system_files import AGENT_USER, ETCD_UNIT, SERVICE_UNIT, is_booted
from agent.ctl.display.errors import CliError
from agent.ctl.host import (
    applied_config,
    host_findings,
    pip_files,
    pip_setup,
    selinux_advice,
    start_steps,
    storage_directories,
    unit_groups,
)
from agent.ctl.host.silent_disks import check_disks, list_unfinished
from agent.doctor.disk_findings import silent_disk
from agent.doctor.finding import THIS_HEAD, Finding, failed
lazy from agent.tokens.ssh_keys import UnusableKey, parse_signing_key

_COMMAND_TIMEOUT = 5.0
_ATTEMPT_TIMEOUT = 5.0
"""Seconds to wait for the result of an automatic restart."""
_POLL_INTERVAL = 0.2


def run_host_checks(
    socket: str, config_path: str, running_version: str | None, *, with_store_mode: bool
) -> list[Finding]:
    """Return the findings of all checks. `running_version` is None if no agent answers."""
    config, config_error, findings = _load_unless_hanging(config_path)
    if is_booted():
        findings += _check_units(config_error, socket, config)
    else:
        detail = "this machine was not booted with systemd"
        dev_hint = None if running_version else suggest_dev(Path(config_path))
        findings.append(
            failed("systemd", THIS_HEAD, detail, dev_hint or "run the agent on a head", cause="systemd-away")
        )
        if dev_hint:  # The advice for a missing configuration, `setup`, starts no agent here.
            config_error = None
    findings += host_findings.check_versions(running_version, __version__)
    if IS_PIP:
        findings += host_findings.check_python_modules(find_missing_modules())
    with suppress(OSError):  # The other findings matter more, also to a user who may not list the units.
        if IS_PIP and pip_files.read_written():
            findings += _check_pip_installation()
    if config_error is not None:
        findings += host_findings.check_configuration(config_error, [], config_path)
    if config is not None:
        if mount := find_missing_mount(config.state.directory) or find_missing_mount(config.files.root):
            findings.append(host_findings.missing_mount(mount))
        else:
            pending = _pending_config_changes(config_path, with_store_mode=with_store_mode)
            findings += host_findings.check_configuration(None, pending, config_path)
        key = config.auth.ssh_key
        with suppress(ImportError):  # `doctor` also works where the libraries are broken.
            findings += host_findings.check_ssh_key(ssh_key_problem(key), str(key), config.cite(SSH_KEY))
    return findings + host_findings.check_clock_sync(synchronized=_clock_is_synchronized())


def _check_pip_installation() -> list[Finding]:
    """pip upgrades the code without the units, and installs no programs of the distribution."""
    setup = Command((sys.executable, "-I", "-m", "agent.ctl", "setup"), root=True)
    missing = [name for name in ("kill", "ss") if not shutil.which(name, path="/usr/sbin:/usr/bin:/sbin:/bin")]
    is_current = not pip_setup.find_changes()
    return host_findings.check_pip_installation(sys.prefix, setup, is_current=is_current, missing=missing)


def _show_units() -> dict[str, dict[str, str]]:
    """Return the properties of the units, by unit. Empty if systemctl does not answer."""
    properties = f"--property={','.join(host_findings.PROPERTIES)}"
    return host_findings.parse_units(
        _command_output("systemctl", "--no-pager", "show", properties, "--", *host_findings.UNITS)
    )


def _show_units_between_attempts() -> dict[str, dict[str, str]]:
    """Call `_show_units`. In a restart loop, systemd shows an exit status only until the next attempt begins."""
    deadline = time.monotonic() + _ATTEMPT_TIMEOUT
    while True:
        units = _show_units()
        is_retrying = any(start_steps.is_starting(unit) and unit.get("NRestarts") != "0" for unit in units.values())
        if not is_retrying or time.monotonic() >= deadline:
            return units
        time.sleep(_POLL_INTERVAL)


def _examine_start(unit: dict[str, str]) -> start_steps.StartFailure | None:
    """Return what is known about the last start of a unit, if it has failed at one of systemd's own steps."""
    step = start_steps.find_failed_step(unit)
    if step is None:
        return None
    paths = start_steps.list_step_files(step, _command_output("systemctl", "--no-pager", "cat", "--", unit["Id"]))
    unit_files = [Path(path) for path in (unit["FragmentPath"], *unit["DropInPaths"].split())]
    is_enforcing = selinux.is_enforcing()
    files: dict[Path, str | None] = {}

    def inspect_files() -> None:
        for path in paths:
            for place in (path, Path(os.path.realpath(path))):
                files[place] = selinux.read_type(place) if is_enforcing else None

    found = dict.fromkeys(paths) if any(list_unfinished([inspect_files])) else files
    needs_module = step is start_steps.CREDENTIALS and not selinux_advice.is_module_installed()
    advice = selinux_advice.advise_on_labels(found, needs_module=needs_module) if is_enforcing else []
    return start_steps.StartFailure(unit["Id"], step, found, unit_files, advice)


def _check_units(config_error: Text | None, socket: str, config: Config | None) -> list[Finding]:
    units = _show_units_between_attempts()
    if not units:
        return host_findings.systemctl_unavailable()
    is_active = units.get(SERVICE_UNIT, {}).get("ActiveState") == "active"
    errors = [] if is_active else _read_journal_errors(host_findings.failed_unit(units))
    (of_agent,) = host_findings.check_service(units, config_error, errors, _examine_start(units.get(SERVICE_UNIT, {})))
    is_installed = units.get(SERVICE_UNIT, {}).get("LoadState") == "loaded"
    findings = unit_groups.explain_failed_start(of_agent, units, unit_groups.check_groups() if is_installed else [])
    # systemd also remembers the failure of an etcd that this head no longer needs.
    needs_etcd = config is not None and os.path.exists(config.state.directory / "etcd.yaml")
    if needs_etcd and (failure := _examine_start(units.get(ETCD_UNIT, {}))):
        findings.append(host_findings.failed_etcd_start(failure))
    findings += host_findings.check_unit_files(units)
    if is_active:  # Otherwise the start of the service also starts the socket.
        with suppress(LookupTimeout):  # The check of the groups reports it.
            findings += host_findings.check_socket(units, _socket_permissions(socket), socket)
    return findings + host_findings.check_dependencies(
        units, runs_etcd=config is not None and not config.etcd.endpoints
    )


def _load_unless_hanging(path: str) -> tuple[Config | None, Text | None, list[Finding]]:
    """Call `_load_config`. If one of its directories hangs, return the findings in place of the configuration."""
    loaded: list[Config] = []

    def try_loading() -> None:  # With a base.ini, this looks at the store.
        with suppress(ConfigError):
            loaded.append(load(Path(path), {}))

    if any(list_unfinished([try_loading])):
        return None, None, check_disks(None) or [silent_disk("file store of", Path(path))]
    if loaded and (findings := check_disks(loaded[0])):
        return None, None, findings
    return *_load_config(path), []


def _load_config(path: str) -> tuple[Config | None, Text | None]:
    """Return the configuration, or what is wrong with it. Neither if only root may read it."""
    try:
        config = load(Path(path), {})
        check_readable(Path(path), AGENT_USER)
        check_port_changes(config, Path(path))
        return config, None
    except LookupTimeout:  # The check of the groups reports it.
        return None, None
    except ConfigError as err:
        if err.is_denied and os.geteuid() != 0:
            return None, None
        return None, err.message


def _pending_config_changes(path: str, *, with_store_mode: bool) -> list[Text]:
    try:
        config = applied_config.load_config(Path(path))
        return [
            *applied_config.describe_differences(config),
            *storage_directories.find_problems(config, with_store_mode=with_store_mode),
        ]
    except (CliError, OSError) as err:
        return [Message.of(err)]


def _read_journal_errors(unit: str) -> list[str]:
    """Return the last errors of a unit, without stack traces and systemd's own line that it failed."""
    command = ("journalctl", "--quiet", "--no-pager", "--output=cat", "-p", "err", "-n", "5", f"--unit={unit}")
    own = (f"Failed to start {unit}", f"Failed to listen on {unit}")
    return [line for line in _command_output(*command).splitlines() if not line.startswith((" ", *own))]


def _command_output(*command: str) -> str:
    """Return the output of a program. Empty if it cannot be run or takes too long."""
    try:
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=_COMMAND_TIMEOUT, check=False, errors="replace"
        )
    except OSError, subprocess.TimeoutExpired:
        return ""
    return done.stdout


def _socket_permissions(path: str) -> tuple[int, str] | None:
    """Return the mode and the group of the socket. None if it does not exist."""
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_mode & 0o777, find_group_name(status.st_gid) or str(status.st_gid)


def ssh_key_problem(path: Path) -> str | None:
    """Return why the key cannot be used. Only root can know this."""
    try:
        text = path.read_bytes()
    except PermissionError:
        return None if os.geteuid() else "permission denied"
    except OSError as err:
        return err.strerror
    try:
        parse_signing_key(text)
    except UnusableKey as err:
        return f"it {err}"
    return None


def _clock_is_synchronized() -> bool | None:
    """Return what the kernel says. None if it is unknown, and in a container, where the host sets the clock."""
    if Path("/run/systemd/container").exists():
        return None
    output = _command_output("timedatectl", "show", "--property=NTPSynchronized", "--value").strip()
    return {"yes": True, "no": False}.get(output)
