"""cw-headctl config: show the configuration, and apply it to files that only root can write."""

from __future__ import annotations

import os
import subprocess
from argparse import ArgumentParser, Namespace
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from typing import NamedTuple

from agent import __version__
from agent.app.wire import SHOW_CONFIG
from agent.base import file_presence
from agent.base.advice import Command, Message, Text, ctl, systemctl
from agent.base.durable_files import write_atomically
from agent.base.errors import Unavailable
from agent.base.forms import FormError
from agent.base.installation import IS_PIP
from agent.config import Config, ConfigError, load, system_files
from agent.config.auto_file import AUTO_PATH, HEAD_UID, AutoValues, render_auto
from agent.config.description import Setting, describe
from agent.config.loader import find_auto_keys, read_auto, read_text
from agent.ctl.client.agent_info import get_doctor_report
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.findings import read_findings
from agent.ctl.commands.shared.options import DEFAULT_CONFIG, add_config_option
from agent.ctl.display.blocks import Labelled, Line, Table, Variant, Verbatim
from agent.ctl.display.errors import CliError, after_changes, degraded_if
from agent.ctl.host import host_settings, pip_setup, storage_directories
from agent.ctl.host.applied_config import (
    describe_differences,
    find_differences,
    format_warnings,
    load_config,
    primary_unit_names,
)
from agent.ctl.host.command_journal import CommandJournal
from agent.doctor.finding import THIS_HEAD, Cause, Finding, Level, warning

log = CommandJournal()

_DROP_IN_UNITS = {
    system_files.SERVICE_DROP_IN: system_files.SERVICE_UNIT,
    system_files.SOCKET_DROP_IN: system_files.SOCKET_UNIT,
    system_files.ETCD_DROP_IN: system_files.ETCD_UNIT,
}
"""The drop-ins, each with the unit that has to be restarted for it."""


class WrittenFiles(NamedTuple):
    """The result of `write_files`."""

    done: list[str]
    """A line for each change."""
    units: list[str]
    """The units whose drop-ins have changed."""
    has_new_code: bool
    """True if the units now run another installation of the agent."""


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl config` alone checks the configuration."""
    set_command(parser, check, scope="this head")
    add_config_option(parser)
    commands = add_subcommands(parser, required=False)
    summary = "Check the configuration, and whether it is applied; status 3 if it is not"
    add_config_option(add_command(commands, "check", check, summary, scope="this head"))
    summary = "Show the active values and their sources; with --config, those of that file"
    add_config_option(add_command(commands, "show", show, summary, scope="this head"))
    summary = "Write the polkit rule and the drop-ins for the configuration; status 3 if something is left to do"
    add_config_option(add_command(commands, "apply", apply, summary, scope="this head", root=True))


def show(arguments: Namespace) -> CommandResult:
    """Show the values that the agent uses. Without an answer from it, show those of the file."""
    path, settings = Path(arguments.config), None
    lines: list[Text] = []
    if arguments.config == DEFAULT_CONFIG or path.parent == arguments.dev_directory:
        try:
            settings = request(arguments.agent, SHOW_CONFIG, doing="ask the agent").data
            lines = _describe_pending(path, settings)
        except CliError as err:
            lines = [Message("These are the values of {}. A running agent may use others: {}", path, err)]
    shown = settings or describe(load_config(path))
    rows = [(f"[{one['section']}] {one['key']}", one["value"], one["origin"]) for one in shown]
    data, screen = {"in_force": settings is not None, "settings": shown}, Variant(None, *_format_as_ini(shown, path))
    return CommandResult(data, ("key", "value", "from"), rows, [screen, *lines], screen=Table((), ()))


def _format_as_ini(settings: Sequence[Setting], path: Path) -> Iterator[Line]:
    """Yield the lines of a file with these values. A comment names the origin of each that is not a default."""
    for section, group in groupby(settings, itemgetter("section")):
        yield Verbatim(f"[{section}]")
        for one in group:
            if one["origin"] != "default":
                yield Verbatim(f"  # from {one['origin'].removeprefix(f'{path.parent}/')}")
            line = f"  {one['key']} = {one['value']}"
            yield line if ", " in one["value"] else Verbatim(line)  # A list is wrapped.


def _describe_pending(path: Path, in_force: Sequence[Setting]) -> list[Text]:
    """Return a line for each value of the file that the agent does not use yet."""
    try:
        written = describe(load(path, {}))
    except ConfigError as err:
        return [Message("Cannot compare these values with the file: {}", err)]
    used = {(one["section"], one["key"]): one for one in in_force}
    lines: list[Text] = []
    for one in written:
        old = used.get((one["section"], one["key"]), {"value": "", "origin": ""})
        # Only root can read base.ini, so values from there are not compared.
        is_comparable = any(side["origin"].startswith((f"{path}:", str(AUTO_PATH))) for side in (old, one))
        if old["value"] != one["value"] and is_comparable:
            lines.append(f"Not active yet: [{one['section']}] {one['key']} = {one['value']}")
    return [*lines, Message("To see how to activate them: {}", ctl("status"))] if lines else []


def check(arguments: Namespace) -> CommandResult:
    """Check the configuration. Degraded if it is not applied."""
    if arguments.dev_directory:
        return _check_dev(arguments)
    config = load_config(Path(arguments.config))
    todo: list[Text] = [*describe_differences(config)]
    if todo:
        todo.append(Message("To write what is missing or differs: `{}`", ctl("config", "apply", root=True)))
    todo += storage_directories.find_problems(config)
    data = {"config": str(arguments.config), "uid": config.head.uid, "todo": list(map(str, todo))}
    file, uid = f"Configuration OK: {arguments.config}.", config.head.uid
    lines: list[Line] = [
        Variant(f"{file} This head is {uid}", file, f"This head has the uid {uid}"),
        *(Labelled("  ", line) for line in todo),
        *format_warnings(config),
    ]
    return CommandResult(data, lines=lines, exit_status=degraded_if(todo))


def _check_dev(arguments: Namespace) -> CommandResult:
    """Check the configuration of an agent with --dev. There are no files of root that depend on it."""
    try:
        config = load(Path(arguments.config), {})
    except ConfigError as err:
        raise CliError(str(err)) from None
    uid = config.head.uid
    data = {"config": arguments.config, "uid": uid, "todo": []}
    lines = [f"Configuration OK: {arguments.config}. This head is {uid}", *format_warnings(config)]
    return CommandResult(data, lines=lines)


def apply(arguments: Namespace) -> CommandResult:
    """Write the files that depend on the configuration. Degraded if something is left to do."""
    path = Path(arguments.config)
    auto = find_values_in_use(arguments.agent, load_config(path))
    config = load_config(path, auto)
    written = write_files(path, config, auto)
    problems = storage_directories.find_problems(config)
    pending = find_pending(arguments.agent, written.units, has_new_code=written.has_new_code)
    todo = [*(find_fix(finding) or finding.advice for finding in pending), *problems]
    done = written.done or ["Nothing to write: the configuration is applied."]
    lines: list[Line] = [
        *done,
        *(Message("To do: {}", line) for line in todo),
        *format_warnings(config),
    ]
    data = {"done": written.done, "todo": list(map(str, todo))}
    return CommandResult(data, lines=lines, exit_status=degraded_if(problems), changed=bool(written.done))


def find_values_in_use(agent: AgentEndpoint, config: Config) -> dict[str, str]:
    """Return the values that stay for the keys of head-agent.auto.ini, unless the site sets them. Raises CliError."""
    try:
        stored = read_auto()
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


def _write_auto_file(config_path: Path, config: Config, auto: AutoValues) -> list[str]:
    """Store the site's values of these keys too, so that they stay if the keys disappear. Returns the changes."""
    values = {**auto, **find_auto_keys(config_path, read_text(config_path))}
    if values.get(HEAD_UID) != config.head.uid:
        values.pop(HEAD_UID, None)
    if values == read_auto():
        return []
    replace_file(AUTO_PATH, render_auto(values))
    return [f"Wrote {AUTO_PATH}"]


def write_files(config_path: Path, config: Config, auto: AutoValues) -> WrittenFiles:
    """Create the directories, and write the files that differ from the configuration. Raises CliError.

    `config` was loaded from `config_path` and `auto`.
    """
    os.umask(0o022)  # With a stricter one, the agent could not read new directories.
    done: list[str] = []
    try:
        done += _write_auto_file(config_path, config, auto)
        done += storage_directories.create_directories(config)
        changed = find_differences(config)
        group = system_files.store_group_id(config.files.root)
        files = system_files.render(config, group, primary_unit_names(config))
        for path in changed:
            replace_file(path, files[path])
            done.append(f"Wrote {path}")
        taken_over = [] if IS_PIP else pip_setup.give_way()
        done += taken_over
    except (OSError, LookupError, CliError, ConfigError, FormError) as err:
        uid = config.head.uid
        why = Message.of(f"{err.filename}: {err.strerror}" if isinstance(err, OSError) else err)
        if isinstance(err, LookupError):
            why = Message(
                "{}. Run: {}", why, ctl("setup", root=True) if IS_PIP else Command(("systemd-sysusers",), root=True)
            )
        log.warning("Configuration not applied", audit=1, result="failed", head_uid=uid, reason=str(why), done=done)
        with after_changes(done):
            raise CliError(Message("cannot apply the configuration: {}", why)) from err
    if done:
        log.info("Configuration applied", audit=1, result="done", head_uid=config.head.uid, done=done)
    units = [unit for path, unit in _DROP_IN_UNITS.items() if path in changed]
    if changed.keys() & system_files.DROP_INS:
        _reload_units()
    return WrittenFiles(done, units, has_new_code=bool(taken_over))


def replace_file(path: Path, text: str) -> None:
    """Replace a file by one rename. It keeps its owner and mode; everybody can read a new file."""
    path.parent.mkdir(mode=0o755, parents=True, exist_ok=True)
    path = path.resolve()
    status = path.stat() if file_presence.exists(path) else None
    mode, owner = (status.st_mode & 0o777, (status.st_uid, status.st_gid)) if status else (0o644, None)
    try:
        write_atomically(path, text.encode(errors="surrogateescape"), mode, owner)
    except Unavailable as err:
        raise CliError(err.reason) from err


@after_changes()
def _reload_units() -> None:
    """Load the drop-ins into systemd. Raises CliError."""
    if not system_files.is_booted():
        return
    command = ["systemctl", "--no-ask-password", "daemon-reload"]
    done = subprocess.run(command, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode:
        raise CliError(
            Message("cannot load the new drop-ins: {}. Run: {}", done.stderr.strip(), systemctl("daemon-reload"))
        )


def find_pending(agent: AgentEndpoint, changed_units: Sequence[str], *, has_new_code: bool) -> list[Finding]:
    """Return why the agent does not use the configuration yet, as the agent itself says.

    If it cannot say this, or has another version, it needs a restart, together with the changed units.
    """
    if not is_active(system_files.SERVICE_UNIT):  # A request would start it.
        return []
    with suppress(CliError):
        report = get_doctor_report(agent, "ask what the agent uses")
        findings = [finding for finding in read_findings(report) if finding.check == "configuration"]
        is_enough = not has_new_code or any(finding.cause == Cause.RESTART_NEEDED for finding in findings)
        if findings and report["version"] == __version__ and is_enough:
            return [finding for finding in findings if finding.level is not Level.OK]
    command = system_files.restart_command([system_files.SERVICE_UNIT, *filter(is_active, changed_units)])
    todo = Message.of(command)
    return [warning("configuration", THIS_HEAD, "restart needed", todo, cause=Cause.RESTART_NEEDED, command=command)]


def find_fix(finding: Finding) -> Command | None:
    """Return the command of a finding that root can run as it is."""
    return next((one for one in finding.advice.commands if str(one) == finding.command), None)


def is_active(unit: str) -> bool:
    """Return whether a unit is active."""
    command = ["systemctl", "--quiet", "is-active", unit]
    return system_files.is_booted() and subprocess.run(command, check=False).returncode == 0
