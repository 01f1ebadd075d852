"""The subcommands and options of `cw-headctl repos`."""

from __future__ import annotations

from argparse import ArgumentParser

from agent.ctl.commands.objects.options import FILE_HELP, add_commands, add_field, add_flag
from agent.ctl.commands.objects.records import REPO
from agent.ctl.commands.objects.repos.listing import list_repos
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.url_option import warn_of_url_list


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl repos` alone lists the repositories."""
    set_command(parser, list_repos, scope="one head")
    commands = add_subcommands(parser, required=False)
    add_command(commands, "ls", list_repos, "List the repositories", scope="one head")
    add_commands(commands, REPO, _add_fields)


def _add_fields(parser: ArgumentParser) -> None:
    add_field(parser, "iso", "FILE", f"its ISO; {FILE_HELP}")
    for field, what in (("urls", "its packages"), ("mirrors", "a list of mirrors"), ("keys", "a signing key")):
        text = f"the URL of {what}; repeat the option to give all of them"
        add_field(parser, field, "URL", text, action="append", type=warn_of_url_list)
    add_field(parser, "full_name", "TEXT", "its long name")
    add_flag(parser, "disable", "mark it as disabled")
    add_flag(parser, "check", "require a GPG signature check of its packages")
    add_flag(parser, "rhel_entitlement", "it needs a RHEL subscription")
