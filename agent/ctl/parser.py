"""The command line of cw-headctl.

There is one module in `agent/ctl/commands` for each name in `command_tree.COMMANDS`. Its `add_arguments` adds options
and subcommands. Only the module of the given command is imported: all of them would add a tenth of a second.

To add a command, write a function that takes the parsed arguments and returns a CommandResult, and add it with
`add_command`. If it can change something, each of its results says whether it has `changed`.
Give it an example in `agent/ctl/examples.py`, and describe its `--json` in docs/reference/json.md.
"""

from __future__ import annotations

import argparse
import os
import sys
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from importlib import import_module
from itertools import takewhile
from typing import Any, NoReturn

from agent import __version__
from agent.base.argparse_internals import Subparsers, get_parent_prog, is_subparsers
from agent.base.forms import FormError, parse_duration
from agent.base.options import OptionParser, merge_repeated
from agent.ctl.command_tree import COMMANDS, COMMON_OPTIONS_TITLE, EPILOG, find_synonyms, name_of, walk
from agent.ctl.result import CommandResult, ExitStatus
from agent.log.sanitize import sanitize_lines

VERSION = f"cw-headctl {__version__}"
DEFAULT_CONFIG = "/etc/clusterware-head-agent/head-agent.ini"
DEFAULT_SOCKET = "/run/clusterware-head-agent.sock"
_WATCH_INTERVAL = 2
_LATER_OPTIONS = ("-y", "--initrd", "--checksum", "--overrule", "services logs --since")
"""Options that were added to a released command. They must not take away the abbreviations of its other options."""


class UsageExit(SystemExit):
    """The end of the process after argparse has printed what is wrong with the command line."""

    def __init__(self, reason: str) -> None:
        super().__init__(ExitStatus.USAGE.value)
        self.reason = reason


class _Parser(OptionParser):
    """A parser with the texts of `agent.ctl.help`, which it imports only to print one."""

    def __init__(self, **options: Any) -> None:
        # argparse makes a formatter for each argument. Without a width, that imports shutil and its compressors.
        super().__init__(formatter_class=partial(argparse.HelpFormatter, width=80), **options)

    def format_help(self) -> str:  # type: ignore[explicit-override]
        from agent.ctl.help import format_help

        return format_help(self)

    def format_usage(self) -> str:  # type: ignore[explicit-override]
        from agent.ctl.help import format_usage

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
                from agent.ctl.help import advise_command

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
            word = f"--watch={_WATCH_INTERVAL}"
        attached.append(word)
    return [*attached, *rest]


def parse_arguments(words: Sequence[str]) -> argparse.Namespace:
    """Parse a command line; its `warnings` are for standard error. Ends the process with status 2 if it is wrong."""
    words = _attach_values(words)
    defaults = argparse.Namespace(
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
        from agent.ctl.help import advise_option

        command = next(one for one in walk(parser) if name_of(one) == arguments.command)
        command.error(f"unrecognized arguments: {' '.join(unknown)}. {advise_option(command, unknown[0])}")
    arguments.warnings = merge_repeated(arguments)
    options = takewhile(lambda word: word != "--", words)
    if arguments.all_heads and arguments.changes and not any(word.startswith("--all-") for word in options):
        # argparse takes --all as an abbreviation, but people mean all files or all services.
        arguments.warnings.append(f"--all is read as --all-heads: `{arguments.command}` acts on every head")
    return arguments


def build_parser(names: Iterable[str] = COMMANDS) -> argparse.ArgumentParser:
    """Make the parser with these commands. It loads another one when a command line has it."""
    parser: argparse.ArgumentParser = _Parser(prog="cw-headctl", epilog=EPILOG, parents=[_COMMON_OPTIONS])
    parser.add_argument("--version", action="version", version=VERSION)
    commands = add_subcommands(parser)
    for name in names:
        _load_command(commands, name)
    return parser


def _load_command(commands: Subparsers, name: str) -> None:
    parser = commands.add_parser(name, help=COMMANDS[name], description=COMMANDS[name], parents=[_COMMON_OPTIONS])
    import_module(f"agent.ctl.commands.{name}").add_arguments(parser)


def add_subcommands(parser: argparse.ArgumentParser, *, required: bool = True) -> Subparsers:
    """Let a command have subcommands. Without `required`, the command also works alone."""
    return parser.add_subparsers(title="commands", metavar="COMMAND", prog=parser.prog, required=required)


def add_command(
    commands: Subparsers,
    name: str,
    run: Callable[[argparse.Namespace], CommandResult | None],
    summary: str,
    *,
    scope: str = "all heads",
    changes: bool = False,
    root: bool = False,
) -> argparse.ArgumentParser:
    """Add a subcommand, also under its synonyms; see `set_command`."""
    summary += " (root only)" if root else ""
    aliases = find_synonyms(f"{get_parent_prog(commands).partition(' ')[2]} {name}")
    parser = commands.add_parser(name, help=summary, description=summary, aliases=aliases, parents=[_COMMON_OPTIONS])
    set_command(parser, run, scope=scope, changes=changes, root=root)
    return parser


def set_command(
    parser: argparse.ArgumentParser,
    run: Callable[[argparse.Namespace], CommandResult | None],
    *,
    scope: str = "all heads",
    changes: bool = False,
    root: bool = False,
) -> None:
    """Set the function that runs a command. It returns None if it prints the result itself.

    `scope`: "all heads" allows --head and --all-heads, "one head" only --head, "this head" no other head.
    `changes`: with --all-heads, ask first, and take one head after the other.
    `root`: refuse other users.
    """
    parser.set_defaults(run=run, command=name_of(parser), scope=scope, changes=changes, root=root)


def add_config_option(parser: argparse.ArgumentParser) -> None:
    """Add --config."""
    text = f"the configuration file (default: {DEFAULT_CONFIG})"
    parser.add_argument("--config", metavar="FILE", default=argparse.SUPPRESS, help=text)


def add_since_option(parser: argparse.ArgumentParser) -> None:
    """Add --since, for a journal."""
    parser.add_argument("--since", metavar="TIME", help="such as 1h for the last hour, today or 2026-11-24")


def parse_seconds(text: str) -> float:
    """Parse the duration of an option: from 0 to a day."""
    try:
        if 0 <= (seconds := parse_duration(text)) <= 86400:
            return seconds
    except FormError as err:
        raise argparse.ArgumentTypeError(str(err)) from None
    except ValueError:
        pass
    raise argparse.ArgumentTypeError("must be from 0 to 86400 seconds, or a duration such as 30s or 5min")


def _seconds(text: str) -> float:
    if not (seconds := parse_seconds(text)):
        raise argparse.ArgumentTypeError("must be more than 0 seconds")
    return seconds


def _is_number(word: str) -> bool:
    return word.startswith(tuple("0123456789."))


def _make_common_options() -> argparse.ArgumentParser:
    """Make the options of all commands. They have no default, so that they work before and after the command."""
    parser = _Parser(add_help=False, argument_default=argparse.SUPPRESS)
    options = parser.add_argument_group(COMMON_OPTIONS_TITLE)
    options.add_argument("--json", action="store_true", help="print machine-readable JSON")
    options.add_argument(
        "--head",
        metavar="HEAD",
        help="run the command on that head: its uid, uid prefix, description or host name",
    )
    options.add_argument("--all-heads", action="store_true", help="run the command on all heads")
    options.add_argument(
        "--token-file", metavar="FILE", help="a file with a token for another head, - for standard input"
    )
    options.add_argument("--timeout", metavar="SECONDS", type=_seconds, help="timeout for each request")
    options.add_argument(
        "--watch",
        metavar="SECONDS",
        nargs="?",
        type=_seconds,
        help=f"repeat a read-only command until Ctrl-C (default: every {_WATCH_INTERVAL} seconds)",
    )
    options.add_argument("--yes", "-y", action="store_true", help="do not ask")
    options.add_argument(
        "--socket", metavar="PATH", help=f"the agent's socket (default: $CW_HEADCTL_SOCKET, or {DEFAULT_SOCKET})"
    )
    return parser


_COMMON_OPTIONS = _make_common_options()
