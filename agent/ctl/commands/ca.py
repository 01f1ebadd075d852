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
    """Print the CAs of all heads as PEM, and nothing else."""
    heads = with_witnesses(request(arguments.agent, "GET", "/heads", doing="read the CAs of the heads"))
    cas = list(dict.fromkeys(head["ca_pem"].strip() for head in heads.values() if head["ca_pem"]))
    return CommandResult(cas, lines="\n".join(cas).splitlines())
