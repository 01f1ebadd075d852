"""The help of cw-headctl, and its advice for a wrong word. A command line that is right does not load this module."""

import argparse
import textwrap
from argparse import Action, ArgumentParser
from collections.abc import Collection, Sequence
from difflib import get_close_matches

from agent.base.arguments.argparse_internals import WrappingFormatter, add_usage, list_actions
from agent.base.text.advice import CTL
from agent.ctl.cli.command_tree import COMMANDS, EPILOG, GROUPS, common_arguments, subcommands, synonyms_of, walk
from agent.ctl.cli.examples import EXAMPLES
from agent.ctl.cli.watch import WATCHABLE
from agent.ctl.commands.shared.declaration import name_of

_ABOUT = "Operates the ClusterWare head agent, on this head node or on the others."
_WITHOUT_AGENT = ("help", "version")
_ASK_WITHOUT_DRY_RUN = (
    "setup",
    "leave",
    "token",
    "token make",
    "database migrate",
    "database recover",
    "database remove-backup",
)


def format_help(parser: ArgumentParser) -> str:
    """Return the help of a command: what it does, its subcommands and examples, and then its options."""
    if parser.prog == CTL:
        return _format_overview(parser)
    formatter = WrappingFormatter(parser.prog)
    formatter.add_text(parser.description)
    if synonyms := synonyms_of(parser):
        formatter.add_text(f"Other names: {', '.join(synonyms)}")
    commands = [Action([], name, help=child.description) for name, child in subcommands(parser, synonyms=False).items()]
    _add_section(formatter, "Commands", commands)
    for name, child in subcommands(parser, synonyms=False).items():
        if child.get_default("run") is parser.get_default("run"):
            formatter.add_text(f"Without a command: {name}")
    if examples := EXAMPLES.get(name_of(parser)):
        formatter.add_text("Examples:\n" + textwrap.indent("\n".join(examples), "  "))
    _add_section(formatter, "Arguments", [action for action in own_arguments(parser) if not action.option_strings])
    _add_section(formatter, "Options", [action for action in own_arguments(parser) if action.option_strings])
    _add_section(formatter, "Common options", common_options(parser))
    formatter.add_text(EPILOG)
    return f"{format_usage(parser)}\n{formatter.format_help()}"


def format_usage(parser: ArgumentParser) -> str:
    """Return the usage of a command, without the common options."""
    if parser.prog == CTL:
        return f"usage: {CTL} COMMAND [ARGUMENT...] [OPTION...]\n"
    formatter = WrappingFormatter(f"{parser.prog} [COMMAND]" if subcommands(parser) else parser.prog)
    add_usage(formatter, parser, own_arguments(parser))
    return formatter.format_help()


def own_arguments(parser: ArgumentParser) -> list[Action]:
    """Return the arguments and options that only this command has."""
    return [
        action
        for action in list_actions(parser)
        if action not in common_arguments(parser) and action.dest != "help" and action.nargs != argparse.PARSER
    ]


def common_options(parser: ArgumentParser) -> list[Action]:
    """Return the common options that work with a command. The parser takes the others too, as scripts pass them."""
    name = name_of(parser)
    scope = parser.get_default("scope")
    if name in _WITHOUT_AGENT:
        return [action for action in common_arguments(parser) if (name, action.dest) == ("version", "json")]
    works = {
        "head": scope != "this head",
        "all_heads": scope == "all heads",
        "token_file": scope != "this head" or name == "join",
        "watch": name in WATCHABLE,
        "yes": _can_ask(parser),
    }
    return [action for action in common_arguments(parser) if works.get(action.dest, True)]


def _can_ask(parser: ArgumentParser) -> bool:
    """Return whether a command can ask for consent: to its own plan, or to a change on all heads."""
    has_plan = name_of(parser) in _ASK_WITHOUT_DRY_RUN or any(
        action.dest == "dry_run" for action in list_actions(parser)
    )
    return has_plan or (parser.get_default("scope") == "all heads" and bool(parser.get_default("changes")))


def advise_command(parser: ArgumentParser, word: str) -> str:
    """Return the advice for a word that is no subcommand of the parser."""
    commands = subcommands(parser)
    word = word.lower()
    # `restart` is `services restart`.
    found = [child.prog for child in walk(parser) if child.prog.endswith(f" {word}")]
    nearest = [commands[name].prog for name in _nearest(word, commands)]
    if nearest and (word in commands or not found):
        found = nearest
    if found:
        return f"Did you mean {' or '.join(f'`{command}`' for command in found)}?"
    if parser.prog == CTL:
        return f"To list the commands, run: {CTL} help"
    return f"The commands are {', '.join(subcommands(parser, synonyms=False))}"


def advise_option(parser: ArgumentParser, word: str) -> str:
    """Return the advice for a word that a command does not take."""
    actions = [*own_arguments(parser), *common_options(parser)]
    options = {option.lstrip("-"): option for action in actions for option in action.option_strings}
    nearest = _nearest(word.lstrip("-").partition("=")[0], options)
    if nearest == ["all-heads"] and word.startswith("-"):  # With --all, people also mean all files or all services.
        return "Did you mean --all-heads, which runs the command on every head?"
    owners = [
        f"`{command.prog}`"
        for command in (parser, *walk(parser))
        for action in own_arguments(command)
        if word.partition("=")[0] in action.option_strings
    ]
    if owners:
        return f"Write it after {' or '.join(owners)}"
    if nearest and word.startswith("-"):
        return f"Did you mean {options[nearest[0]]}?"
    return f"To see the options, run: {parser.prog} --help"


def _nearest(word: str, known: Collection[str]) -> list[str]:
    """Return the only known word that begins with `word`, or else the most similar one, if there is one."""
    longer = [name for name in known if name.startswith(word)]
    if len(longer) == 1:
        return longer
    return get_close_matches(word, known, n=1)


def _format_overview(parser: ArgumentParser) -> str:
    """Return the commands by group, in 80 columns. The first step is at the end, where a small terminal shows it."""
    width = max(map(len, COMMANDS))
    lines = [_ABOUT, ""]
    for title, commands in GROUPS.items():
        lines += [f"{title}:", *(f"  {name:{width}}  {summary}" for name, summary in commands.items()), ""]
    lines.append(f"Start with: {CTL} status. On a new head: {CTL} setup")
    lines.append(f"Examples and options: {CTL} help COMMAND. The version: {CTL} version")
    return format_usage(parser) + "\n".join(lines) + "\n"


def _add_section(formatter: argparse.HelpFormatter, title: str, actions: Sequence[Action]) -> None:
    formatter.start_section(title)  # An empty one is left out.
    formatter.add_arguments(actions)
    formatter.end_section()
