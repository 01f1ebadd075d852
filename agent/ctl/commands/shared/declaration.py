"""Declares a command: its function, the heads on which it works, and its synonyms."""

import argparse
from collections.abc import Callable
from typing import Literal

from agent.base.arguments.argparse_internals import Subparsers, get_parent_prog
from agent.ctl.commands.shared.options import COMMON_OPTIONS, Arguments
from agent.ctl.display.result import AnyResult

CommandFunction = Callable[[Arguments], AnyResult | None]
Scope = Literal["all heads", "one head", "this head"]

_SYNONYMS = {
    "ls": ("ls", "list"),
    "show": ("show", "describe", "get"),
    "add": ("add", "create"),
    "set": ("set", "update"),
    "rm": ("rm", "remove", "delete"),
}
"""The words that every group takes for the same thing."""
_MEANINGS = {
    "files unused": "ls",
    "database backups": "ls",
    "database remove-backup": "rm",
    "heads evict": "rm",
    "token make": "add",
    "token revoke": "rm",
}
"""The commands that do one of these things under another name."""


def name_of(parser: argparse.ArgumentParser) -> str:
    """Return the words of a command, such as `images add`. The program itself has none."""
    return parser.prog.partition(" ")[2]


def find_synonyms(command: str) -> list[str]:
    """Return the other words for a command such as `images add`."""
    name = command.partition(" ")[2]
    return [word for word in _SYNONYMS.get(_MEANINGS.get(command, name), ()) if word != name]


def add_subcommands(parser: argparse.ArgumentParser, *, required: bool = True) -> Subparsers:
    """Let a command have subcommands. Without `required`, the command also works alone."""
    return parser.add_subparsers(title="commands", metavar="COMMAND", prog=parser.prog, required=required)


def add_command(
    commands: Subparsers,
    name: str,
    run: CommandFunction,
    summary: str,
    *,
    scope: Scope = "all heads",
    changes: bool = False,
    root: bool = False,
) -> argparse.ArgumentParser:
    """Add a subcommand, also under its synonyms; see `set_command`."""
    if root:
        summary += " (root only)"
    aliases = find_synonyms(f"{get_parent_prog(commands).partition(' ')[2]} {name}")
    parser = commands.add_parser(name, help=summary, description=summary, aliases=aliases, parents=[COMMON_OPTIONS])
    set_command(parser, run, scope=scope, changes=changes, root=root)
    return parser


def set_command(
    parser: argparse.ArgumentParser,
    run: CommandFunction,
    *,
    scope: Scope = "all heads",
    changes: bool = False,
    root: bool = False,
) -> None:
    """Set the function that runs a command. It returns None if it prints the result itself.

    `scope`: "all heads" allows --head and --all-heads, "one head" only --head, "this head" no other head.
    `changes`: with --all-heads, ask first, and take one head after the other.
    `root`: refuse other users.
    """
    parser.set_defaults(run=run, command=name_of(parser), scope=scope, changes=changes, root=root)
