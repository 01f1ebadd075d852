"""Runs a parsed command: on this head, on another one, or on all heads."""

import contextlib
import os
import sys
from functools import partial
from pathlib import Path

from agent.base.host.names import DEV_MARKER
from agent.base.text.forms import FormError
from agent.base.text.token_file import MAX_BYTES, find_token
from agent.ctl.cli.one_head import run_on_head
from agent.ctl.cli.watch import check_watchable, watch
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import HeadNamer, find_head, request_roster
from agent.ctl.commands.shared.options import DEFAULT_SOCKET, Arguments
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.interaction import Display
from agent.ctl.display.output import print_result, set_head_namer
from agent.ctl.display.result import AnyResult
lazy from agent.ctl.cli.all_heads import run_on_all_heads  # A command for one head starts without it.
lazy from agent.ctl.cli.dev_agent import adapt_arguments  # It loads the configuration, which takes long.


def run_command(arguments: Arguments) -> ExitStatus:
    """Run the command and print its result. Raises CliError."""
    directory = Path(os.path.realpath(arguments.socket)).parent
    if arguments.socket != DEFAULT_SOCKET and os.path.isfile(directory / DEV_MARKER):
        adapt_arguments(arguments, directory)
    check_options(arguments)
    arguments.display = Display(as_json=arguments.json, assume_yes=arguments.yes)
    agent = AgentEndpoint(arguments.socket, token=_read_token(arguments.token_file), timeout=arguments.timeout)
    # A join speaks of another cluster, and a compromised head could have changed the names.
    if arguments.command == "join" or getattr(arguments, "compromised", False):
        set_head_namer(str)
    else:
        set_head_namer(HeadNamer(agent))
    if arguments.head:
        agent = _select_head(arguments, agent, arguments.head)

    if arguments.watch is not None:
        check_watchable(arguments)
        return watch(partial(_run_once, arguments, agent), arguments.watch, arguments.display)
    result = _run_once(arguments, agent)
    if result is None:  # The command has printed everything itself.
        return ExitStatus.OK
    print_result(result, as_json=arguments.json)
    return result.exit_status


def _run_once(arguments: Arguments, agent: AgentEndpoint) -> AnyResult | None:
    # A rolling restart and `logs` visit the heads by themselves.
    if not arguments.all_heads or getattr(arguments, "rolling", False) or "visits_heads" in arguments:
        return run_on_head(arguments, agent)
    return run_on_all_heads(arguments, agent)


def check_options(arguments: Arguments) -> None:
    """Raise CliError if the command is for root, or does not work on the given heads."""
    command = arguments.command
    if arguments.root and os.geteuid() != 0:
        raise CliError(f"cannot run `{command}`: it is for root: use sudo", ExitStatus.DENIED)
    if arguments.head and arguments.all_heads:
        raise CliError("--head and --all-heads are mutually exclusive. Remove one", ExitStatus.USAGE)
    if arguments.all_heads and arguments.scope != "all heads":
        raise CliError(f"--all-heads does not work with `{command}`. Run it on one head", ExitStatus.USAGE)


def _select_head(arguments: Arguments, agent: AgentEndpoint, name: str) -> AgentEndpoint:
    """Return the agent that --head names. Raises CliError if the command does not work on that head."""
    if arguments.scope != "this head":
        return agent.on(find_head(agent, name))
    with contextlib.suppress(CliError):
        if find_head(agent, name) == request_roster(agent).own_uid:
            return agent
    raise CliError(f"--head does not work with `{arguments.command}`. Run it on that head", ExitStatus.USAGE)


def _read_token(path: str | None) -> str | None:
    """Read the token of --token-file; `-` is standard input. Raises CliError."""
    if path is None:
        return None
    try:
        if path == "-":
            return find_token(sys.stdin.buffer.read(MAX_BYTES + 1))
        with open(path, "rb") as file:
            return find_token(file.read(MAX_BYTES + 1))
    except OSError as err:
        raise CliError(f"cannot read the token: {err}", ExitStatus.USAGE) from None
    except FormError as err:
        source = "standard input" if path == "-" else path
        raise CliError(f"cannot read the token: {source}: {err}", ExitStatus.USAGE) from None
