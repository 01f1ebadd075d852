"""The subcommands and options of cw-headctl token."""

from argparse import SUPPRESS, ArgumentParser
from functools import partial

from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.token.issued import list_tokens, revoke_token
from agent.ctl.commands.token.make import make_token


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl token` alone makes a token."""
    set_command(parser, make_token, scope="this head", root=True)
    commands = add_subcommands(parser, required=False)
    make = add_command(commands, "make", make_token, "Create an API token, and print it", scope="this head", root=True)
    # argparse overwrites the values of a command with those of its subcommand, even with its defaults.
    _add_token_options(parser, "permissions")
    _add_token_options(make, "more_permissions")
    parser.set_defaults(lifespan=None, permissions=[], more_permissions=[], join=False, subject=None)
    add_command(commands, "ls", list_tokens, "List the tokens that have not expired", scope="this head")
    summary = "Revoke a token: all heads refuse it from now on"
    revoke = add_command(commands, "revoke", revoke_token, summary, scope="this head", root=True)
    revoke.add_argument("id", metavar="ID", help="an id as `cw-headctl token ls` lists it, or the token")


def _add_token_options(parser: ArgumentParser, permissions_dest: str) -> None:
    """Add the options of a new token, without defaults."""
    add_option = partial(parser.add_argument, default=SUPPRESS)
    add_option("--lifespan", metavar="TIME", help="how long it is valid, such as 30min, 12h or 7d")
    text = "for example HeadsRead,ImagesWrite"
    add_option("--permissions", dest=permissions_dest, metavar="A,B", action="append", help=text)
    add_option("--join", action="store_true", help="print the join command for another head, with a token for 1h")
    add_option("--subject", metavar="NAME", help="the user's name in audit lines (default: root)")
