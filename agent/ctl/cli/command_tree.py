"""The commands of cw-headctl, their groups and synonyms, and the way through their parsers."""

import argparse
from collections.abc import Iterator

from agent.base.arguments.argparse_internals import is_subparsers, list_actions, list_group_actions
from agent.ctl.commands.shared.declaration import find_synonyms, name_of
from agent.ctl.commands.shared.options import COMMON_OPTIONS_TITLE

GROUPS = {
    "Find out what is wrong": {
        "status": "Show the status and the problems of this head and the cluster",
        "doctor": "Diagnose problems and suggest fixes, even if the agent is down",
        "logs": "Show the agent's newest journal lines, on one head or on all",
        "report": "Create a support bundle from all heads (root only)",
    },
    "Manage what nodes boot": {
        "images": "List, add, change and remove images",
        "bootconfigs": "List, add, change and remove boot configurations",
        "repos": "List, add, change and remove repositories",
        "files": "Remove unused files; verify, fetch and restore needed ones",
    },
    "Operate the heads": {
        "services": "List, start and stop the services of a head",
        "heads": "List, show and remove heads of the cluster",
        "database": "Check, clean, back up and restore the database",
    },
    "Set up heads and access": {
        "setup": "Configure, start and check this head; idempotent (root only)",
        "config": "Show, check, compare and apply the configuration",
        "join": "Join a cluster (root only)",
        "leave": "Leave the cluster and continue alone",
        "token": "Create API tokens and join tokens",
        "ca": "Print the CAs of all heads, for curl --cacert and other clients",
    },
}
COMMANDS = {name: summary for group in GROUPS.values() for name, summary in group.items()} | {
    "help": "Show the commands, or the examples and options of one",
    "version": "Show the version of this program; `cw-headctl status` shows that of the agent",
}
EXIT_STATUSES = {
    0: "done",
    1: "failed",
    2: "wrong arguments",
    3: "degraded: done, and the result shows something to act on",
    4: "the agent cannot be reached",
    5: "denied",
}
EPILOG = f"Exit status: {', '.join(f'{status} {meaning}' for status, meaning in EXIT_STATUSES.items())}."


def synonyms_of(parser: argparse.ArgumentParser) -> list[str]:
    """Return the other words that its group takes for a command."""
    return find_synonyms(name_of(parser))


def subcommands(parser: argparse.ArgumentParser, *, synonyms: bool = True) -> dict[str, argparse.ArgumentParser]:
    """Return the parsers of the commands that can follow this one, by their word."""
    return {
        word: command
        for action in list_actions(parser)
        if is_subparsers(action)
        for word, command in action.choices.items()
        if synonyms or word not in synonyms_of(command)
    }


def walk(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    """Yield the parsers of all commands, also of subcommands."""
    for command in subcommands(parser, synonyms=False).values():
        yield command
        yield from walk(command)


def common_arguments(parser: argparse.ArgumentParser) -> list[argparse.Action]:
    """Return the options that the parsers of all commands take."""
    return list_group_actions(parser, COMMON_OPTIONS_TITLE)
