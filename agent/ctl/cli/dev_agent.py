"""How commands differ for an agent that runs with --dev. Its directory is that of the socket."""

from functools import partial
from pathlib import Path

from agent.base.text.advice import Message, ctl
from agent.config.mode import DEV_CONFIG, DEV_MARKER, SystemdAccess, for_user_units
from agent.ctl.commands.shared.declaration import CommandFunction
from agent.ctl.commands.shared.options import DEFAULT_CONFIG, Arguments
from agent.ctl.display.errors import CliError
from agent.ctl.display.result import AnyResult

_REFUSED = {
    "setup": "the socket is that of an agent with --dev, which needs no setup. To set up this machine as a head, "
    "run it without CW_HEADCTL_SOCKET and --socket",
    "config apply": Message(
        t"an agent with --dev has no units and no polkit rule. To see what makes it use a changed configuration: "
        t"{ctl('status')}"
    ),
}


def adapt_arguments(arguments: Arguments, directory: Path) -> None:
    """Change the arguments for the agent of that directory. Raises CliError for a refused command."""
    command = arguments.command
    if reason := _REFUSED.get(command):
        raise CliError(Message(t"cannot run `{command}`: {reason}"))
    arguments.dev_directory = directory
    arguments.root = False  # The agent knows its owner.
    if command.startswith("services") and (directory / DEV_MARKER).read_text().strip() == SystemdAccess.USER:
        arguments.has_user_units = True
        arguments.run = partial(_run_on_user_units, arguments.run)
    if arguments.config == DEFAULT_CONFIG:
        arguments.config = str(directory / DEV_CONFIG)


def _run_on_user_units(run: CommandFunction, arguments: Arguments) -> AnyResult | None:
    """Run a command, and add --user to the commands that its result names."""
    result = run(arguments)
    if result is None:
        return None
    return result.rendered(lambda message: message.map_commands(for_user_units))
