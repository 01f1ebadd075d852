"""Parses the command line.

Each name in `command_tree.COMMANDS` has a module whose `add_arguments` adds options and subcommands. Only the module
of the given command is imported: all of them would add a tenth of a second.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections import deque
from collections.abc import Iterable, Sequence
from importlib import import_module
from itertools import takewhile
from typing import Any, NoReturn

from agent.base.arguments.argparse_internals import Subparsers, is_subparsers
from agent.base.arguments.options import OptionParser, merge_repeated
from agent.ctl.cli.command_tree import COMMANDS, EPILOG, walk
from agent.ctl.commands.shared.declaration import add_subcommands, name_of
from agent.ctl.commands.shared.options import (
    COMMON_OPTIONS,
    DEFAULT_CONFIG,
    DEFAULT_SOCKET,
    QUICK_FORMATTER,
    VERSION,
    WATCH_INTERVAL,
    Arguments,
)
from agent.ctl.display.errors import ExitStatus
from agent.log.sanitize import sanitize_lines

_LATER_OPTIONS = ("-y", "--initrd", "--checksum", "--overrule", "services logs --since")
"""Options that were added to a released command. They must not take away the abbreviations of its other options."""


_MODULES = {
    "images": "agent.ctl.commands.objects.images",
    "bootconfigs": "agent.ctl.commands.objects.bootconfigs",
    "repos": "agent.ctl.commands.objects.repos",
    "help": "agent.ctl.cli.help_command",
}
"""The commands that are not directly in `agent.ctl.commands`."""


class UsageExit(SystemExit):
    """The end of the process after argparse has printed what is wrong with the command line."""

    def __init__(self, reason: str) -> None:
        super().__init__(ExitStatus.USAGE.value)
        self.reason = reason


class _Parser(OptionParser):
    """A parser with the texts of `help.py`, which it imports only to print one."""

    def __init__(self, **options: Any) -> None:
        super().__init__(formatter_class=QUICK_FORMATTER, **options)

    def format_help(self) -> str:  # type: ignore[explicit-override]
        from agent.ctl.cli.help import format_help

        return format_help(self)

    def format_usage(self) -> str:  # type: ignore[explicit-override]
        from agent.ctl.cli.help import format_usage

        return format_usage(self)

    def error(self, message: str) -> NoReturn:  # type: ignore[explicit-override]
        if not name_of(self) and message.endswith("required: COMMAND"):
            self.print_help(sys.stderr)
            raise UsageExit(self.format_usage().strip())
        message = sanitize_lines(message)  # It quotes the command line.
        try:
            super().error(message)
        except SystemExit:
            raise UsageExit(message) from None

    def filter_abbreviated(self, word: str, options: Sequence[str]) -> Sequence[str]:  # type: ignore[explicit-override]
        """Let a word abbreviate a later option only if it can mean nothing else."""
        earlier = [option for option in options if {option, f"{name_of(self)} {option}"}.isdisjoint(_LATER_OPTIONS)]
        if earlier or " " in word:  # argparse takes a word with a space as a value.
            return earlier
        return options

    def before_conversion(self, action: argparse.Action, words: Sequence[str]) -> None:  # type: ignore[explicit-override]
        """Before argparse looks a command up: load it, or refuse it with advice."""
        if is_subparsers(action) and (word := words[0]) not in (*action.choices, "--"):
            if not name_of(self) and word in COMMANDS:
                _load_command(action, word)
            elif word == "help":
                self.parse_args([*words[1:], "--help"])
            else:
                from agent.ctl.cli.help import advise_command

                advice = advise_command(self if name_of(self) else build_parser(), word)
                self.error(f"invalid choice: {word!r}. {advice}")
        super().before_conversion(action, words)


def _attach_values(words: Sequence[str]) -> list[str]:
    """Write `--OPTION=VALUE` where argparse would misread the word after an option. Words after `--` stay."""
    attached = []
    rest = deque(words)
    while rest and rest[0] != "--":
        word = rest.popleft()
        if word == "--since" and rest:  # argparse would take the value in `--since -1h` for an option.
            word = f"--since={rest.popleft()}"
        elif word == "--watch" and not (rest and _is_number(rest[0])):  # `--watch status` has no interval.
            word = f"--watch={WATCH_INTERVAL}"
        attached.append(word)
    return [*attached, *rest]


def parse_arguments(words: Sequence[str]) -> Arguments:
    """Parse a command line; its `warnings` are for standard error. Ends the process with status 2 if it is wrong."""
    words = _attach_values(words)
    defaults = Arguments(
        json=False,
        head=None,
        all_heads=False,
        token_file=None,
        timeout=None,
        watch=None,
        yes=False,
        socket=os.environ.get("CW_HEADCTL_SOCKET") or DEFAULT_SOCKET,
        config=DEFAULT_CONFIG,
        dev_directory=None,
    )
    # Where argparse allows `--` before the command, it looks the command up at once.
    parser = build_parser(COMMANDS.keys() & words if "--" in words else ())
    arguments, unknown = parser.parse_known_args(words, defaults)
    if unknown:
        from agent.ctl.cli.help import advise_option

        command = next(known for known in walk(parser) if name_of(known) == arguments.command)
        command.error(f"unrecognized arguments: {' '.join(unknown)}. {advise_option(command, unknown[0])}")
    arguments.warnings = merge_repeated(arguments)
    options = takewhile(lambda word: word != "--", words)
    if arguments.all_heads and arguments.changes and not any(word.startswith("--all-") for word in options):
        # argparse takes --all as an abbreviation, but people mean all files or all services.
        arguments.warnings.append(f"--all is read as --all-heads: `{arguments.command}` acts on every head")
    return arguments


def asks_for_json(words: Sequence[str]) -> bool:
    """Return whether a command line has --json, or its beginning. The command line may be wrong."""
    return any(len(word) > 2 and "--json".startswith(word) for word in takewhile("--".__ne__, words))


def build_parser(names: Iterable[str] = COMMANDS) -> argparse.ArgumentParser:
    """Make the parser with these commands. It loads another one when a command line has it."""
    parser: argparse.ArgumentParser = _Parser(prog="cw-headctl", epilog=EPILOG, parents=[COMMON_OPTIONS])
    parser.add_argument("--version", action="version", version=VERSION)
    commands = add_subcommands(parser)
    for name in names:
        _load_command(commands, name)
    return parser


def _load_command(commands: Subparsers, name: str) -> None:
    parser = commands.add_parser(name, help=COMMANDS[name], description=COMMANDS[name], parents=[COMMON_OPTIONS])
    module = import_module(_MODULES.get(name, f"agent.ctl.commands.{name}"))
    if hasattr(module, "__path__"):  # A package.
        module = import_module(f"{module.__name__}.options")
    module.add_arguments(parser)


def _is_number(word: str) -> bool:
    return word.startswith(tuple("0123456789."))
