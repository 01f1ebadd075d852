"""cw-headctl repos."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from agent.ctl.objects import REPO, format_size, list_objects
from agent.ctl.parser import add_command, add_subcommands, set_command
from agent.ctl.result import CommandResult


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl repos` alone lists the repositories."""
    set_command(parser, list_repos, scope="one head")
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_repos, "List the repositories", scope="one head")


def list_repos(arguments: Namespace) -> CommandResult:
    """List the repositories."""
    repos = list_objects(arguments.agent, REPO)
    rows = [
        (one["name"], "no" if one["disable"] else "yes", format_size(one.get("iso")), " ".join(one["urls"]) or None)
        for one in repos
    ]
    return CommandResult(repos, ("name", "enabled", "iso", "urls"), rows, [] if rows else ["There is no repository."])
