"""cw-headctl token."""

from __future__ import annotations

from argparse import ArgumentParser

from agent.base.advice import Message, command, ctl
from agent.base.options import CommaList
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import add_command, add_subcommands, set_command
from agent.ctl.commands.shared.membership import form_cluster, read_ca_sha256
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.blocks import Line, Prose, Verbatim, age
from agent.ctl.display.errors import CliError, ExitStatus, after_changes
from agent.heads.wire import SHOW_HEAD
from agent.tokens.token_id import read_token_id
from agent.tokens.wire import LIST_TOKENS, MAKE_TOKEN, REVOKE_TOKEN, TokenRequest

_JOIN_COMMAND = "make the join command"


def add_arguments(parser: ArgumentParser) -> None:
    """Add the subcommands. `cw-headctl token` alone makes a token."""
    set_command(parser, make_token, scope="this head", root=True)
    commands = add_subcommands(parser, required=False)
    make = add_command(commands, "make", make_token, "Create an API token, and print it", scope="this head", root=True)
    for one in (parser, make):
        one.add_argument("--lifespan", metavar="TIME", help="how long it is valid, such as 30min, 12h or 7d")
        one.add_argument("--permissions", metavar="A,B", action=CommaList, help="for example HeadsRead,ImagesWrite")
        one.add_argument(
            "--join", action="store_true", help="print the join command for another head, with a token for 1h"
        )
        one.add_argument("--subject", metavar="NAME", help="the user's name in audit lines (default: root)")
    add_command(commands, "ls", list_tokens, "List the tokens that have not expired", scope="this head")
    summary = "Revoke a token: all heads refuse it from now on"
    revoke = add_command(commands, "revoke", revoke_token, summary, scope="this head", root=True)
    revoke.add_argument(
        "id", metavar="ID", type=read_token_id, help="an id as `cw-headctl token ls` lists it, or the token"
    )


def make_token(arguments: Arguments) -> CommandResult:
    """Make a token and print it, and nothing else, so that a script can capture it."""
    if arguments.join:
        info = get_cluster_info(arguments.agent, _JOIN_COMMAND)
        if is_single := info.store != "etcd":
            form_cluster(arguments, info.run)
        with after_changes(is_single):
            return _make_join_command(arguments)
    if not (arguments.lifespan and arguments.permissions):
        raise CliError(
            Message(
                "cannot make a token: add --join, or --lifespan and --permissions. For example: {}",
                ctl("token", "--lifespan", "7d", "--permissions", "HeadsRead", root=True),
            ),
            ExitStatus.USAGE,
        )
    permissions = tuple(arguments.permissions.replace(",", " ").split())
    body = TokenRequest(permissions, arguments.lifespan, arguments.subject or "root")
    reply = request(arguments.agent, MAKE_TOKEN, body, doing="make a token")
    return CommandResult(reply.raw_data, lines=[Verbatim(reply.data.token)], changed=True)


def _make_join_command(arguments: Arguments) -> CommandResult:
    """Print the command that has another head join this one's cluster."""
    agent, doing = arguments.agent, _JOIN_COMMAND
    reply = request(agent, SHOW_HEAD.at("self"), doing=doing)
    (head,) = reply.data.values()
    if not head.url:
        raise CliError(f"cannot {doing}: other heads cannot reach this one. Check [api] listen and url")
    if reply.stale_seconds is not None:
        reason = "the database has no quorum, so no head can join"
        raise CliError(Message("cannot {}: {}. To see which members are down: {}", doing, reason, ctl("status")))
    body = TokenRequest(("HeadsJoin",), arguments.lifespan or "1h", "join")
    made = request(agent, MAKE_TOKEN, body, doing=doing).data
    ca_sha256 = read_ca_sha256(agent, doing)
    data = {"url": head.url, "token": made.token, "ca_sha256": ca_sha256, "expires": made.expires}
    join = ctl("join", head.url, "--ca-sha256", ca_sha256, "--token-file", "-")
    # `echo` is no process, so other users cannot see the token in the process list.
    return CommandResult(data, lines=[command("echo", made.token, on="other").then(join, "|")], changed=True)


def list_tokens(arguments: Arguments) -> CommandResult:
    """List the tokens."""
    reply = request(arguments.agent, LIST_TOKENS, doing="list the tokens")
    tokens, until = reply.data, reply.meta.get("unlisted_until")
    rows = [
        (
            token_id,
            "revoked" if token.revoked else "used" if token.head else "valid",
            token.subject,
            ", ".join(token.permissions),
            age(token.expires),
        )
        for token_id, token in sorted(tokens.items(), key=lambda item: item[1].expires)
    ]
    columns = ("id", "state", "subject", Prose("permissions"), "expires")
    lines: list[Line] = [] if rows else ["There are no tokens."]
    if until:
        lines = [
            f"Tokens from before the upgrade are not listed, and may be valid until {until[:10]}.",
            Message("To revoke one by its claim jti: {}", ctl("token", "revoke", "ID", root=True)),
        ]
    return CommandResult(reply.raw_data, columns, rows, lines, is_keyed=True)


def revoke_token(arguments: Arguments) -> CommandResult:
    """Revoke a token."""
    reply = request(arguments.agent, REVOKE_TOKEN.at(arguments.id), doing=f"revoke token {arguments.id}")
    data, token = reply.raw_data, reply.data
    if not token.issuer:
        line = f"{arguments.id} is not listed. If a token from before the upgrade has this id, it is refused now."
        return CommandResult(data, lines=[line], changed=reply.changed)
    return CommandResult(
        data, lines=[f"Revoked {arguments.id}, of {token.subject}: all heads refuse it."], changed=reply.changed
    )
