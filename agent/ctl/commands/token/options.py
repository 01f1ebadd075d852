"""The subcommands and options of cw-headctl token."""

from __future__ import annotations

from argparse import ArgumentParser

from agent.base.arguments.options import CommaList
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.token.issued import list_tokens, revoke_token
from agent.ctl.commands.token.make import make_token
from agent.tokens.token_id import read_token_id


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl token` alone makes a token."""
    set_command(parser, make_token, scope="this head", root=True)
    commands = add_subcommands(parser, required=False)
    make = add_command(commands, "make", make_token, "Create an API token, and print it", scope="this head", root=True)
    for maker in (parser, make):
        maker.add_argument("--lifespan", metavar="TIME", help="how long it is valid, such as 30min, 12h or 7d")
        maker.add_argument("--permissions", metavar="A,B", action=CommaList, help="for example HeadsRead,ImagesWrite")
        maker.add_argument(
            "--join", action="store_true", help="print the join command for another head, with a token for 1h"
        )
        maker.add_argument("--subject", metavar="NAME", help="the user's name in audit lines (default: root)")
    add_command(commands, "ls", list_tokens, "List the tokens that have not expired", scope="this head")
    summary = "Revoke a token: all heads refuse it from now on"
    revoke = add_command(commands, "revoke", revoke_token, summary, scope="this head", root=True)
    revoke.add_argument(
        "id", metavar="ID", type=read_token_id, help="an id as `cw-headctl token ls` lists it, or the token"
    )
