"""How commands differ for an agent that runs with --dev. Its directory is that of the socket."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Callable
from functools import partial
from pathlib import Path

from agent.base.advice import Message, ctl
from agent.config import ConfigError, load
from agent.config.mode import DEV_CONFIG, DEV_MARKER, SystemdAccess, for_user_units
from agent.ctl.dev_logs import show_logs
from agent.ctl.host.applied_config import format_warnings
from agent.ctl.parser import DEFAULT_CONFIG
from agent.ctl.result import CliError, CommandResult


def adapt_arguments(arguments: Namespace, directory: Path) -> None:
    """Change the arguments for the agent of that directory. Raises CliError for a refused command."""
    command = arguments.command
    if reason := _REFUSED.get(command):
        raise CliError(Message("cannot run `{}`: {}", command, reason))
    arguments.dev_directory = directory
    arguments.root = False  # The agent knows its owner.
    arguments.run = _REPLACED.get(command, arguments.run)
    if command.startswith("services") and (directory / DEV_MARKER).read_text().strip() == SystemdAccess.USER:
        arguments.has_user_units = True
        arguments.run = partial(_run_on_user_units, arguments.run)
    if arguments.config == DEFAULT_CONFIG:
        arguments.config = str(directory / DEV_CONFIG)


def _run_on_user_units(run: Callable[[Namespace], CommandResult | None], arguments: Namespace) -> CommandResult | None:
    """Run a command, and add --user to the commands that its result names."""
    result = run(arguments)
    return result and result.map_messages(lambda message: message.map_commands(for_user_units))


def _check_config(arguments: Namespace) -> CommandResult:
    """Check the configuration. There are no files of root that depend on it."""
    try:
        config = load(Path(arguments.config), {})
    except ConfigError as err:
        raise CliError(str(err)) from None
    uid = config.head.uid
    data = {"config": arguments.config, "uid": uid, "todo": []}
    lines = [f"Configuration OK: {arguments.config}. This head is {uid}", *format_warnings(config)]
    return CommandResult(data, lines=lines)


_REFUSED = {
    "setup": "the socket is that of an agent with --dev, which needs no setup. To set up this machine as a head, "
    "run it without CW_HEADCTL_SOCKET and --socket",
    "config apply": Message(
        "an agent with --dev has no units and no polkit rule. To see what makes it use a changed configuration: {}",
        ctl("status"),
    ),
}
_REPLACED = {"logs": show_logs, "config": _check_config, "config check": _check_config}
