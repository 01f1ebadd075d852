"""Prints the commands, options and exit statuses of both programs, as found on PYTHONPATH."""

import argparse
import inspect
import re
from collections.abc import Iterator

import agent.__main__
import agent.ctl.__main__

_HEAD_OPTIONS = {"all heads": ("--head", "--all-heads"), "one head": ("--head",)}


def parser_lines(parser: argparse.ArgumentParser, name: str, common: frozenset[str] = frozenset()) -> Iterator[str]:
    """Yield the lines of a command and its subcommands. The `common` options are listed with the program."""
    choices = [action for action in parser._actions if isinstance(action, argparse._SubParsersAction)]
    if not any(action.required for action in choices):
        yield f"{name} runs"
        yield from (f"{name} runs with {option}" for option in _HEAD_OPTIONS.get(parser.get_default("scope"), ()))
    positions = [action for action in parser._actions if not action.option_strings]
    for action in parser._actions:
        if action in choices:
            for word, command in action.choices.items():
                yield from parser_lines(command, f"{name} {word}", common or frozenset(parser._option_string_actions))
            continue
        for word in {*(action.option_strings or [f"argument {positions.index(action) + 1}"])} - common:
            yield f"{name} {word}"
            if action.required and (action.option_strings or action.nargs != "*"):
                yield f"{name} requires {word}"
            yield from (f"{name} {word} allows {choice}" for choice in action.choices or ())


if __name__ == "__main__":
    ctl_parser = inspect.getmodule(agent.ctl.__main__.parse_arguments)  # Its place differs between releases.
    for program in (agent.__main__.build_parser(), ctl_parser.build_parser()):
        print(*parser_lines(program, program.prog), sep="\n")
        print(*(f"{program.prog} exit {status}" for status in re.findall(r"\b\d+\b", program.epilog)), sep="\n")
