"""cw-headctl setup: configure this head, start the agent, and check it."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from argparse import ArgumentParser, Namespace
from dataclasses import asdict
from pathlib import Path
from uuid import uuid4

from agent.base import file_presence
from agent.base.advice import Message, Text, ctl
from agent.base.forms import FormError, normalize_uid
from agent.base.installation import IS_PIP
from agent.base.options import CommaList
from agent.config import Config, ConfigError, load, system_files
from agent.config.auto_file import AUTO_PATH, HEAD_UID, AutoValues
from agent.config.description import describe
from agent.config.editor import set_key
from agent.config.loader import UidMissing, read_text, saved_uid
from agent.config.sections import keys
from agent.config.template import template
from agent.ctl.client.voter_wait import wait_for_other_voters
from agent.ctl.commands.config import generated_files, running_agent
from agent.ctl.commands.doctor import run_doctor
from agent.ctl.commands.setup import platform_keys
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.findings import format_findings, summarize
from agent.ctl.commands.shared.options import add_config_option
from agent.ctl.commands.shared.url_option import warn_of_url_list
from agent.ctl.display.errors import CliError, ExitStatus, after_changes
from agent.ctl.display.interaction import prompt
from agent.ctl.display.output import eprint
from agent.ctl.host import host_settings, pip_checks, pip_files, pip_setup
from agent.ctl.host.applied_config import format_warnings, load_config
from agent.doctor.finding import Level

_VOTERS_TIMEOUT = 120.0
"""Seconds that a restart of etcd waits for the other voters."""
_OPTION_KEYS = {
    "uid": ("head", "uid"),
    "store": ("files", "root"),
    "boot": ("boot", "directory"),
    "services": ("services", "patterns"),
    "platform_url": ("files", "platform_url"),
}
"""The options, each with the section and key that it sets."""
_QUESTIONS = {
    "store": "Directory for images, kernels and ISOs",
    "services": "Services to supervise, with * for any text",
    "platform_url": "URL of the platform's REST API, such as http://localhost/api/v1. Without it, no file is unused",
}


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, setup, scope="this head", root=True)
    parser.add_argument(
        "--uid",
        metavar="UID",
        type=normalize_uid,
        help="this head's uid (default: the platform's, the former, or a new one)",
    )
    parser.add_argument("--store", metavar="DIRECTORY", help="the directory for images, kernels and ISOs")
    parser.add_argument("--boot", metavar="DIRECTORY", help="the directory from which nodes boot, such as /srv/boot")
    text = "services to supervise, such as 'clusterware*, httpd'"
    parser.add_argument("--services", metavar="PATTERNS", action=CommaList, help=text)
    text = "the platform's REST API, which knows the needed files"
    parser.add_argument("--platform-url", metavar="URL", type=warn_of_url_list, help=text)
    parser.add_argument(
        "--remove", action="store_true", help="stop the agent of an installation by pip, and remove its units"
    )
    add_config_option(parser)


def setup(arguments: Namespace) -> CommandResult:
    """Write the configuration, apply it, start the agent, and check the head."""
    if arguments.remove:
        return _remove(arguments)
    if IS_PIP and (problem := pip_checks.find_problem()):
        raise CliError(Message("cannot set up this installation: {}", problem))
    done: list[str] = []
    with after_changes(done):
        return _set_up(arguments, done)


def _set_up(arguments: Namespace, done: list[str]) -> CommandResult:
    """Add a line to `done` for each change."""
    path = Path(arguments.config)
    before = _read_config_text(path)
    draft = _parse_config(path, before, {HEAD_UID: uuid4().hex})  # A new head has no uid yet.
    auto = running_agent.find_values_in_use(arguments.agent, draft)
    has_run = bool(saved_uid(draft.state.directory))
    if not has_run and (arguments.uid or not file_presence.exists(path)):
        auto.pop(HEAD_UID, None)  # The machine was reset, or is a clone.
    text, auto = _edit_config(arguments, path, before, auto)
    edited = _parse_config(path, text, auto)
    chosen = host_settings.choose_settings(edited)
    auto |= {f"{setting.section}.{setting.key}": setting.value for setting in chosen}
    os.umask(0o022)  # With a stricter one, the agent could not read new directories.
    if IS_PIP:
        pip_setup.create_accounts()
    if not file_presence.exists(path) or text != before:
        generated_files.replace_file(path, text)
        done.append(f"Wrote {path}")
    config = load_config(path, auto)
    warnings = [*_describe_kept(edited), *format_warnings(config)]
    written = generated_files.write_files(path, config, auto)
    done += [f"Set [{section}] {key} = {value}: {reason}" for section, key, value, reason in chosen]
    done += written.done
    has_new_code = written.has_new_code
    if IS_PIP and (installed := pip_setup.install()):
        done.append(f"Wrote the units and the commands of {sys.prefix} to {pip_files.PREFIX}")
        has_new_code = pip_files.UNITS / system_files.SERVICE_UNIT in installed
    units = system_files.SOCKET_UNIT, system_files.SERVICE_UNIT
    was_enabled = all(map(pip_setup.is_enabled, units))
    if _run_command("systemctl", "enable", "--quiet", *units) and not was_enabled:
        done.append("Enabled the agent. It starts when this system boots")
    if not system_files.is_booted():
        lines = done or ["Nothing to do. The agent starts when this system boots"]
        return CommandResult({"done": done, "findings": []}, lines=[*lines, *warnings], changed=bool(done))
    if running_agent.is_active(system_files.SERVICE_UNIT):
        pending = running_agent.find_pending(arguments.agent, written.units, has_new_code=has_new_code)
        commands = list(filter(None, map(running_agent.find_fix, pending)))
    else:
        _run_command("systemctl", "daemon-reload")  # Resets the start limit of the socket.
        commands = [system_files.restart_command(units)]
    for command in commands:
        if system_files.ETCD_UNIT in command.words:
            wait_for_other_voters(arguments.agent, _VOTERS_TIMEOUT)
        if _run_command(*command.words):
            done.append(f"Ran {command}")
    checked = run_doctor(arguments)
    findings = checked.value.findings
    problems = [finding for finding in findings if finding.level is not Level.OK]
    return CommandResult(
        {"done": done, "findings": list(map(asdict, findings))},
        lines=[*done, *warnings, *format_findings(problems), summarize(findings)],
        # The setup succeeded if the agent answers, even if the head has other problems.
        exit_status=ExitStatus.OK if checked.value.has_answered else checked.exit_status,
        changed=bool(done),
    )


def _describe_kept(config: Config) -> list[str]:
    """Name the values that are neither the site's nor the defaults. Whoever removes a key may expect its default."""
    kept = [setting for setting in describe(config) if setting["origin"] == str(AUTO_PATH) and setting["key"] != "uid"]
    return ["Kept [{section}] {key} = {value} in {origin}".format_map(setting) for setting in kept]


def _remove(arguments: Namespace) -> CommandResult:
    """Undo the setup of an installation by pip. The configuration, the keys, the records and the store stay."""
    if any(getattr(arguments, option) is not None for option in _OPTION_KEYS):
        raise CliError("--remove sets no values. Leave out the other options", ExitStatus.USAGE)
    if unit := pip_files.find_packaged_unit():
        raise CliError(f"cannot remove the agent: pip has not installed {unit}. Remove the package that has it")
    if not pip_files.read_written():
        return CommandResult(
            {"done": [], "findings": []}, lines=["Nothing to remove: the agent is not set up."], changed=False
        )
    try:
        config = load(Path(arguments.config), {})
    except ConfigError:
        config = Config()
    plan: list[Text] = ["This stops the agent, and removes its units and its polkit rule."]
    if (config.state.directory / "etcd.yaml").exists():
        plan.append(
            Message("This head is in a cluster, which may lose its quorum. To leave it first, run: {}", ctl("leave"))
        )
    confirm(arguments, "remove the agent", CommandResult(None, lines=plan))
    done = [f"Removed {path}" for path in pip_setup.remove(config.api.socket)]
    kept = f"Kept {arguments.config}, {config.state.directory}, {config.files.root}, the user and the groups"
    return CommandResult({"done": done, "findings": []}, lines=[*done, kept], changed=True)


def _edit_config(arguments: Namespace, path: Path, text: str, auto: dict[str, str]) -> tuple[str, dict[str, str]]:
    """Return the configuration with the given values, and `auto` with a uid if the head has none.

    Asks for missing values, and before a value is replaced.
    """
    before = text
    given = {option: getattr(arguments, option) for option in _OPTION_KEYS}
    can_ask = sys.stdin.isatty() and not arguments.yes
    text = _resolve_platform_keys(arguments, path, text, auto, can_ask=can_ask)
    unknown = []
    try:
        config = _parse_config(path, text, auto)
    except UidMissing:
        new_uid = uuid4().hex
        state = _parse_config(path, text, {HEAD_UID: new_uid}).state.directory
        auto = auto | {HEAD_UID: given["uid"] or saved_uid(state) or new_uid}
        config = _parse_config(path, text, auto)
        unknown = ["store", "services"]
    if config.needs_platform_url and not given["store"]:
        unknown.append("platform_url")
    if can_ask:
        for option in unknown:
            given[option] = given[option] or prompt(_QUESTIONS[option], _configured_value(config, option))
    uid = config.head.uid
    if given["uid"] not in (None, uid):
        raise CliError(f"cannot set the uid {given['uid']}: this head is {uid}, and a head keeps its uid")
    for option, value in given.items():
        if value is not None:
            text = _set_option(text, option, value)
    if problem := system_files.find_unusable_value(_parse_config(path, text, auto)):
        raise CliError(f"{path}: {problem}")
    old, new = before.splitlines(), text.splitlines()
    removed = [f"- {line}" for line in old if line not in new]
    if removed:
        lines = [f"In {path}:", *removed, *(f"+ {line}" for line in new if line not in old)]
        confirm(arguments, "replace these values", CommandResult(None, lines=lines))
    return text, auto


def _resolve_platform_keys(arguments: Namespace, path: Path, text: str, auto: AutoValues, *, can_ask: bool) -> str:
    """Warn of each value that only base.ini could give, and does not. Return the configuration with the answers."""
    try:
        config = _parse_config(path, text, auto)
    except UidMissing:
        config = _parse_config(path, text, {HEAD_UID: uuid4().hex})  # Only to read the other keys.
        if not (arguments.uid or saved_uid(config.state.directory)):
            text = platform_keys.resolve_missing(platform_keys.UID, config, text, can_ask=can_ask)
    if not arguments.store and "files.root" not in config.origins:
        text = platform_keys.resolve_missing(platform_keys.STORE, config, text, can_ask=can_ask)
    return text


def _read_config_text(path: Path) -> str:
    """Return the configuration file, or the default one if there is none."""
    try:
        return read_text(path) if file_presence.exists(path) else "\n".join([*template(), ""])
    except ConfigError as err:
        raise CliError(err.message) from None


def _set_option(text: str, option: str, value: str) -> str:
    try:
        return set_key(text, *_OPTION_KEYS[option], value)
    except FormError as err:
        raise CliError(f"cannot use --{option.replace('_', '-')}: {err}", ExitStatus.USAGE) from None


def _parse_config(path: Path, text: str, auto: AutoValues) -> Config:
    try:
        return load(path, {}, text, auto)
    except UidMissing:
        raise
    except ConfigError as err:
        raise CliError(err.message) from None


def _configured_value(config: Config, option: str) -> str:
    """Return the value of an option's key, as text."""
    section, key = _OPTION_KEYS[option]
    text: str = keys(section)[key].metadata["kind"].format(getattr(getattr(config, section), key))
    return text


def _run_command(*command: str) -> bool:
    """Run a command, and return whether it succeeded. The doctor finds the effects of a failure."""
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        eprint(f"`{shlex.join(command)}` failed: {' '.join(done.stderr.split())}")
    return not done.returncode
