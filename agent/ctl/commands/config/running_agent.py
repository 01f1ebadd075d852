"""What the running agent uses of the configuration, and what makes it use the rest."""

import os
import socket
import subprocess
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from agent import __version__
from agent.app.wire import SHOW_CONFIG
from agent.base.text.advice import Command, Message
from agent.config import Config, ConfigError, system_files
from agent.config.auto_reader import read_auto
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.findings import request_report
from agent.ctl.display.errors import CliError
from agent.ctl.host import host_settings
from agent.ctl.host.host_findings import check_host_name
from agent.doctor.finding import THIS_HEAD, Cause, Finding, Level, warning


def find_values_in_use(agent: AgentEndpoint, config: Config) -> dict[str, str]:
    """Return the values that stay for the keys of head-agent.auto.ini, unless the site sets them. Raises CliError."""
    try:
        stored = read_auto(config.state.directory)
    except ConfigError as err:
        raise CliError(err.message) from None
    return host_settings.find_values_in_use(config, stored, partial(_ask_for_client_port, agent))


def _ask_for_client_port(agent: AgentEndpoint) -> str | None:
    if is_active(system_files.SERVICE_UNIT):  # A request would start it.
        with suppress(CliError):
            for setting in request(agent, SHOW_CONFIG, doing="ask the agent").data:
                if (setting["section"], setting["key"]) == ("etcd", "client_port"):
                    return setting["value"]
    return None


def find_pending(
    agent: AgentEndpoint, config: Config, changed_units: Sequence[str], *, has_new_code: bool
) -> list[Finding]:
    """Return why the agent does not use the configuration yet, as the agent itself says.

    If it cannot say this, or has another version, it needs a restart, together with the changed units.
    """
    if not is_active(system_files.SERVICE_UNIT):  # A request would start it.
        return []
    with suppress(CliError):
        report = request_report(agent, "ask what the agent uses")
        findings = [finding for finding in report.findings if finding.check == "configuration"]
        # The agent does not notice another installation in its units, a new host name, or a new target of its store.
        has_new_name = check_host_name(report.host_name, socket.gethostname())
        is_outdated = has_new_code or has_new_name or _has_store_moved(config.files.root)
        is_enough = not is_outdated or any(finding.cause == Cause.RESTART_NEEDED for finding in findings)
        if findings and report.version == __version__ and is_enough:
            return [finding for finding in findings if finding.level is not Level.OK]
    command = system_files.restart_command([system_files.SERVICE_UNIT, *filter(is_active, changed_units)])
    todo = Message.of(command)
    return [warning("configuration", THIS_HEAD, "restart needed", todo, cause=Cause.RESTART_NEEDED, command=command)]


def _has_store_moved(store: Path) -> bool:
    """Return whether a linked store is read-only just in the agent's sandbox, which has the target of its start."""
    target = os.path.realpath(store)
    if target == str(store):
        return False
    command = ["systemctl", "show", "--property=MainPID", "--value", system_files.SERVICE_UNIT]
    pid = subprocess.run(command, capture_output=True, text=True, check=False).stdout.strip()
    try:
        return bool(os.statvfs(f"/proc/{pid}/root{target}").f_flag & ~os.statvfs(target).f_flag & os.ST_RDONLY)
    except OSError:
        return False


def find_fix(finding: Finding) -> Command | None:
    """Return the command of a finding that root can run as it is."""
    return next((command for command in finding.advice.commands if str(command) == finding.command), None)


def is_active(unit: str) -> bool:
    """Return whether a unit is active."""
    command = ["systemctl", "--quiet", "is-active", unit]
    return system_files.is_booted() and subprocess.run(command, check=False).returncode == 0
