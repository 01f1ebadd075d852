"""cw-headctl version."""

from argparse import ArgumentParser

from agent import __version__
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.options import VERSION, Arguments
from agent.ctl.display.result import Result


def add_arguments(parser: ArgumentParser) -> None:
    """Set the function of the command."""
    set_command(parser, show_version, scope="this head")


def show_version(_arguments: Arguments) -> Result[str]:
    """Show the version of this program."""
    return Result(VERSION, lambda line: [line], json={"version": __version__}, changed=False)
