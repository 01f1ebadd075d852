"""The options of `cw-headctl status`."""

from argparse import ArgumentParser

from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.status.show import show_status


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, show_status)
    parser.add_argument("--ignore", metavar="ID", help="ignore this finding until it gets worse or comes back")
    parser.add_argument("--unignore", metavar="ID", help="stop ignoring this finding")
