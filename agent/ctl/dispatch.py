"""Running a parsed command: on this head, on another one, or on all heads."""

from __future__ import annotations

import contextlib
import os
import sys
from argparse import Namespace
from functools import partial
from pathlib import Path

from agent.base.basic_endpoints import LIST_HEADS
from agent.base.forms import FormError
from agent.base.names import DEV_MARKER
from agent.base.token_file import MAX_BYTES, find_token
from agent.ctl.agent_client import AgentEndpoint, request
from agent.ctl.display.json_output import with_changed
from agent.ctl.display.output import print_result, set_head_namer
from agent.ctl.head_lookup import HeadNamer, find_head
from agent.ctl.parser import DEFAULT_SOCKET
from agent.ctl.remote_advice import direct_to_head
from agent.ctl.result import CliError, CommandResult, ExitStatus
from agent.ctl.version_skew import explain_unknown_format
from agent.ctl.watch import WATCHABLE, check_watchable, watch


def run_command(arguments: Namespace) -> ExitStatus:
    """Run the command and print its result. Raises CliError."""
    directory = Path(os.path.realpath(arguments.socket)).parent
    if arguments.socket != DEFAULT_SOCKET and os.path.isfile(directory / DEV_MARKER):
        from agent.ctl.dev_agent import adapt_arguments  # It loads the configuration, which takes long.

        adapt_arguments(arguments, directory)
    check_options(arguments)
    agent = AgentEndpoint(arguments.socket, token=_read_token(arguments.token_file), timeout=arguments.timeout)
    # A join speaks of another cluster, and a compromised head could have changed the names.
    if arguments.command != "join" and not vars(arguments).get("compromised"):
        set_head_namer(HeadNamer(agent))
    else:
        set_head_namer(str)
    if arguments.head:
        agent = _select_head(arguments, agent)

    def run() -> CommandResult | None:
        if not arguments.all_heads or vars(arguments).get("rolling"):  # A rolling restart takes the heads itself.
            return run_on_head(arguments, agent)
        from agent.ctl.all_heads import run_on_all_heads  # It needs msgspec, and `doctor` must work without.

        return run_on_all_heads(arguments, agent, run_on_head)

    if arguments.watch is not None:
        check_watchable(arguments)
        return watch(run, arguments.watch, as_json=arguments.json)
    result = run()
    if result is None:  # The command has printed everything itself.
        return ExitStatus.OK
    print_result(result, as_json=arguments.json)
    return result.exit_status


def run_on_head(arguments: Namespace, agent: AgentEndpoint) -> CommandResult | None:
    """Run the command on the head of that agent. Raises CliError.

    The agent may have another version, also on this head. An answer of an unknown form is an expected error then.
    """
    direct = partial(direct_to_head, uid=agent.head)
    arguments = Namespace(**{**vars(arguments), "agent": agent, "direct_advice": direct})
    try:
        with explain_unknown_format(agent, f"run `{arguments.command}`"):
            result: CommandResult | None = arguments.run(arguments)
    except CliError as err:
        if err.code == "systemd-away" and arguments.dev_directory:  # For its doctor, systemd is optional.
            raise CliError(err.reason, err.exit_status, err.http_status, err.code) from None
        if err.exit_status is not ExitStatus.UNREACHABLE:  # Otherwise the advice is about the way to that head.
            err.reason = direct(err.reason)
            err.hint = direct(err.hint)
        raise
    if result and agent.head:
        result = result.map_messages(direct)
    only_reads = arguments.command in WATCHABLE or getattr(arguments, "dry_run", False)
    return result and with_changed(result, only_reads=only_reads)


def check_options(arguments: Namespace) -> None:
    """Raise CliError if the command is for root, or does not work on the given heads."""
    command = arguments.command
    if arguments.root and os.geteuid() != 0:
        raise CliError(f"cannot run `{command}`: it is for root: use sudo", ExitStatus.DENIED)
    if arguments.head and arguments.all_heads:
        raise CliError("--head and --all-heads are mutually exclusive. Remove one", ExitStatus.USAGE)
    if arguments.all_heads and arguments.scope != "all heads":
        raise CliError(f"--all-heads does not work with `{command}`. Run it on one head", ExitStatus.USAGE)


def _select_head(arguments: Namespace, agent: AgentEndpoint) -> AgentEndpoint:
    """Return the agent that --head names. Raises CliError if the command does not work on that head."""
    if arguments.scope != "this head":
        return agent.on(find_head(agent, arguments.head))
    with contextlib.suppress(CliError):
        if find_head(agent, arguments.head) == request(agent, LIST_HEADS, doing="find this head").raw_meta["self"]:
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
