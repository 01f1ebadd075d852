"""cw-headctl help."""

from argparse import ArgumentParser

from agent.ctl.cli.parser import parse_arguments
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.options import Arguments


def add_arguments(parser: ArgumentParser) -> None:
    """Add the argument."""
    set_command(parser, show_help, scope="this head")
    parser.add_argument("words", metavar="COMMAND", nargs="*", help="such as images, or images add")


def show_help(arguments: Arguments) -> None:
    """Print the help of a command, and end the process."""
    parse_arguments([*arguments.words, "--help"])
