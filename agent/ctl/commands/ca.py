"""cw-headctl ca."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from agent.ctl.agent_client import request
from agent.ctl.head_lookup import with_witnesses
from agent.ctl.parser import set_command
from agent.ctl.result import CommandResult


def add_arguments(parser: ArgumentParser) -> None:
    """Set the function of the command."""
    set_command(parser, show_cas, scope="this head")


def show_cas(arguments: Namespace) -> CommandResult:
    """Print the CAs of all heads as PEM, as the agent's file ca.pem has them, and nothing else."""
    from agent.heads.ca_certificates import select_trusted_cas  # `--help` does not load cryptography.

    heads = with_witnesses(request(arguments.agent, "GET", "/heads", doing="read the CAs of the heads"))
    trusted = select_trusted_cas((uid, head["ca_pem"] or "") for uid, head in heads.items())
    cas = [ca.strip() for ca in sorted(trusted)]
    return CommandResult(cas, lines="\n".join(cas).splitlines())
