"""cw-headctl ca."""

from __future__ import annotations

import time
from argparse import ArgumentParser, Namespace

from agent.base.advice import Message, Text, ctl
from agent.cluster.wire import ROTATE_CA, ROTATION_PROGRESS, SHOW_CA, CaState
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import decode, request
from agent.ctl.client.compat import is_old_version
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import Roster
from agent.ctl.client.progress import show_progress
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.membership import read_ca_sha256
from agent.ctl.display.blocks import Verbatim
from agent.ctl.display.errors import CliError, ExitStatus, after_changes
from agent.heads.wire import LIST_HEADS, HeadSummary

ROTATION_TIMEOUT = 120.0
"""Seconds for the request, and again for the return of this head's member of the database."""


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl ca` alone prints the certificates."""
    set_command(parser, show_cas)
    commands = add_subcommands(parser, required=False)
    add_command(commands, "show", show_hashes, "Show the SHA-256 of this head's CA")
    add_command(commands, "rotate", rotate, "Replace this head's CA with a new one", scope="this head", root=True)


def show_cas(arguments: Namespace) -> CommandResult:
    """Print the CAs of all heads as PEM, as the agent's file ca.pem has them, and nothing else."""
    if arguments.head or arguments.all_heads:
        return show_hashes(arguments)
    from agent.tls.ca_certificates import select_trusted_cas  # cryptography would slow down each shell completion.

    reply = request(arguments.agent, LIST_HEADS, doing="read the CAs of the heads")
    heads = decode(Roster(reply).members, dict[str, HeadSummary])
    trusted = select_trusted_cas((uid, head.ca_pem or "") for uid, head in heads.items())
    cas = [ca.strip() for ca in sorted(trusted)]
    return CommandResult(cas, lines=[Verbatim(line) for line in "\n".join(cas).splitlines()])


def show_hashes(arguments: Namespace) -> CommandResult:
    """Show the CA that has issued this head's certificate, and during a rotation the next or the former one."""
    try:
        found = request(arguments.agent, SHOW_CA, doing="show the CA").data
    except CliError as err:
        # An earlier agent, which never rotates, takes `ca` for the uid of a head. For that, other heads need a token.
        is_refused = err.http_status == 404 or (arguments.agent.head and err.exit_status is ExitStatus.DENIED)
        if not is_refused or not is_old_version(get_cluster_info(arguments.agent, "show the CA").version):
            raise
        found = CaState(read_ca_sha256(arguments.agent, "show the CA"), None, None, {}, None)
    data = {"issuing": found.issuing, "next": found.next, "former": found.former}
    return CommandResult(data, ("ca", "sha256"), [(ca, sha256) for ca, sha256 in data.items() if sha256])


def rotate(arguments: Namespace) -> CommandResult:
    """Rotate the CA, and wait until the next head can do the same."""
    agent, doing = arguments.agent, "rotate the CA"
    run = get_cluster_info(agent, doing).run
    with show_progress(agent, ROTATION_PROGRESS, "rotate"):
        reply = request(agent, ROTATE_CA, doing=doing, timeout=ROTATION_TIMEOUT)
    wait_for_restart(agent, run, doing)
    _wait_for_member(agent, doing)
    lines: list[Text] = [
        f"This head has a new CA: {reply.data.ca_sha256}",
        Message("Clients that check its certificate need the new one. To print the CAs of all heads: {}", ctl("ca")),
    ]
    return CommandResult(reply.raw_data, lines=lines, changed=True)


@after_changes()
def _wait_for_member(agent: AgentEndpoint, doing: str) -> None:
    deadline = time.monotonic() + ROTATION_TIMEOUT
    while request(agent, ROTATION_PROGRESS, doing=doing).raw_data is not None:
        if time.monotonic() > deadline:
            raise CliError(
                Message(
                    "this head has its new CA, but its member of the database is not back yet. The agent continues by "
                    "itself. Run: {}",
                    ctl("status"),
                )
            )
        time.sleep(0.5)
