"""cw-headctl setup: configure this head, start the agent, and check it."""

import os
import shlex
import subprocess
import sys
from dataclasses import asdict

from agent.base.disks import file_presence
from agent.base.host.installation import IS_PIP
from agent.base.text.advice import Message
from agent.config import Config, system_files
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.voter_wait import wait_for_other_voters
from agent.ctl.commands.config.generated_files import WrittenFiles, remember_site_values, replace_file, write_files
from agent.ctl.commands.config.running_agent import find_fix, find_pending, is_active
from agent.ctl.commands.doctor import run_doctor
from agent.ctl.commands.setup import views
from agent.ctl.commands.setup.config_draft import ConfigDraft, draft_config
from agent.ctl.commands.setup.views import Setup
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus, after_changes
from agent.ctl.display.output import eprint
from agent.ctl.display.result import Result
from agent.ctl.host import pip_checks, pip_files, pip_setup
from agent.ctl.host.applied_config import load_config
from agent.ctl.host.storage_directories import is_new_store_with_files

_VOTERS_TIMEOUT = 120.0
"""Seconds that a restart of etcd waits for the other voters."""
_UNITS = (system_files.SOCKET_UNIT, system_files.SERVICE_UNIT)


def install_agent(arguments: Arguments) -> Result[Setup]:
    """Write the configuration, apply it, start the agent, and check the head."""
    if IS_PIP and (problem := pip_checks.find_problem()):
        raise CliError(Message(t"cannot set up this installation: {problem}"))
    done: list[str] = []
    with after_changes(done):
        return _set_up(arguments, done)


def _set_up(arguments: Arguments, done: list[str]) -> Result[Setup]:
    """Run the steps. Each adds its changes to `done` at once, so that a later failure counts as one after a change."""
    draft = draft_config(arguments)  # All questions come before the first change.
    config = _write_config(draft, done)
    written = _write_system_files(draft, config, done, enables_boot=bool(arguments.boot))
    _enable_agent(done)
    is_existing_site = is_new_store_with_files(config.files.root)  # Before the agent makes its trash.
    if not system_files.is_booted():
        remember_site_values(draft.path, config, draft.auto, done)
        setup = Setup(done, config, draft.kept, is_existing_site=is_existing_site)
        return Result(setup, views.prepared, json=_to_json(setup), changed=bool(done))
    may_be_stale = _start_agent(arguments.agent, config, written, done)
    doctor = run_doctor(arguments)
    if doctor.value.has_answered:
        remember_site_values(draft.path, config, draft.auto, done)
    setup = Setup(done, config, draft.kept, doctor.value.findings, is_existing_site=is_existing_site)
    # The setup succeeded if the agent answers with this configuration, even if the head has other problems.
    status = ExitStatus.OK if doctor.value.has_answered and not may_be_stale else doctor.exit_status
    return Result(setup, views.started, json=_to_json(setup), exit_status=status, changed=bool(done))


def _write_config(draft: ConfigDraft, done: list[str]) -> Config:
    os.umask(0o022)  # With a stricter one, the agent could not read new directories.
    if IS_PIP:
        done += pip_setup.create_accounts()  # The load checks that the agent's user can read the file.
    if not file_presence.exists(draft.path) or draft.is_edited:
        replace_file(draft.path, draft.text)
        done.append(f"Wrote {draft.path}")
    return load_config(draft.path, draft.auto)


def _write_system_files(draft: ConfigDraft, config: Config, done: list[str], *, enables_boot: bool) -> WrittenFiles:
    written = write_files(draft.path, config, draft.auto, enables_boot=enables_boot)
    done.extend(f"Set [{section}] {key} = {value}: {reason}" for section, key, value, reason in draft.chosen)
    done.extend(written.done)
    if IS_PIP and (installed := pip_setup.install()):
        done.append(f"Wrote the units and the commands of {sys.prefix} to {pip_files.PREFIX}")
        # The unit has a digest of the code.
        return written._replace(has_new_code=pip_files.UNITS / system_files.SERVICE_UNIT in installed)
    return written


def _enable_agent(done: list[str]) -> None:
    was_enabled = all(map(pip_setup.is_enabled, _UNITS))
    if _run_command("systemctl", "enable", "--quiet", *_UNITS) and not was_enabled:
        done.append("Enabled the agent. It starts when this system boots")


def _start_agent(agent: AgentEndpoint, config: Config, written: WrittenFiles, done: list[str]) -> bool:
    """Start the agent. If it runs, reload or restart only what the configuration needs.

    Returns whether an agent that answers may still have the former configuration.
    """
    was_running = is_active(system_files.SERVICE_UNIT)
    if was_running:
        pending = find_pending(agent, config, written.units, has_new_code=written.has_new_code)
        commands = [fix for finding in pending if (fix := find_fix(finding))]
    else:
        _run_command("systemctl", "daemon-reload")  # Resets the start limit of the socket.
        commands = [system_files.restart_command(_UNITS)]
    has_failed = False
    for command in commands:
        if system_files.ETCD_UNIT in command.words:
            wait_for_other_voters(agent, _VOTERS_TIMEOUT)
        if _run_command(*command.words):
            done.append(f"Ran {command}")
        else:
            has_failed = True
    return was_running and has_failed


def _run_command(*command: str) -> bool:
    """Run a command, and return whether it succeeded. The doctor finds the effects of a failure."""
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        eprint(f"`{shlex.join(command)}` failed: {' '.join(done.stderr.split())}")
    return not done.returncode


def _to_json(setup: Setup) -> dict[str, object]:
    return {"done": setup.done, "findings": [asdict(finding) for finding in setup.findings]}
