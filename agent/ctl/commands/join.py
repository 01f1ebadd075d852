"""cw-headctl join."""

from __future__ import annotations

import re
from argparse import ArgumentParser, Namespace

from agent.base.advice import Message, ctl
from agent.base.forms import normalize_url
from agent.base.options import SECRET_METAVAR
from agent.cluster.wire import ABORT_JOIN, JOIN, JOIN_PROGRESS, JoinBody
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.client.progress import show_progress
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.membership import JOIN_TIMEOUT
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.output import eprint

_DEFAULT_PORT = 52390


def add_arguments(parser: ArgumentParser) -> None:
    """Add the options."""
    set_command(parser, join, scope="this head", root=True)
    parser.add_argument("url", metavar="URL", nargs="?", help="a head of the cluster, such as https://10.0.0.1:52390")
    parser.add_argument(
        "--token", metavar=SECRET_METAVAR, help="every user of this head can see it in the process list"
    )
    parser.add_argument("--ca-sha256", metavar="HASH", help="the SHA-256 of that head's CA")
    parser.add_argument("--force", action="store_true", help="replace this head's own objects by those of the cluster")
    parser.add_argument(
        "--witness", action="store_true", help="only add a vote to the database: for a small machine that is not a head"
    )
    parser.add_argument("--abort", action="store_true", help="abort a pending join")


def join(arguments: Namespace) -> CommandResult:
    """Join a cluster, or end a join that has no answer."""
    agent = arguments.agent
    if arguments.abort:
        ended = request(agent, ABORT_JOIN, doing="end the join").data
        line = "Aborted. This head is unchanged." if ended else "There is no join to abort."
        return CommandResult(ended, lines=[line], changed=bool(ended))
    token = arguments.token or agent.token
    if not (arguments.url and arguments.ca_sha256 and token):
        reason = Message(
            "run the whole command that `{}` prints on a head of the cluster",
            ctl("token", "--join", on="other", root=True),
        )
        raise CliError(Message("cannot join: {}", reason), ExitStatus.USAGE)
    if arguments.token:
        eprint("Every user of this head can see the token in the process list. Next time, use --token-file.")
    body = JoinBody(_complete_url(arguments.url), token, arguments.ca_sha256, arguments.force, arguments.witness)
    run = get_cluster_info(agent, "join").run
    with show_progress(agent, JOIN_PROGRESS, "join"):
        reply = request(agent, JOIN, body, doing="join", timeout=JOIN_TIMEOUT)
    data = reply.data
    if data.already:
        return CommandResult(
            reply.raw_data, lines=[f"This head already is a member of the cluster {data.cluster}."], changed=False
        )
    wait_for_restart(agent, run, "join")
    if data.backup:
        eprint(f"The records that this head had before are in the backup {data.backup.name}.")
    return CommandResult(
        reply.raw_data, lines=[f"This head is a member of the cluster {data.cluster} now."], changed=True
    )


def _complete_url(text: str) -> str:
    """Add https:// and the port if they are missing."""
    url = normalize_url(text if "://" in text else f"https://{text}")
    return url if re.search(r":\d+$", url) else f"{url}:{_DEFAULT_PORT}"
