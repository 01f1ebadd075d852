"""cw-headctl leave."""

from __future__ import annotations

from argparse import ArgumentParser, Namespace

from agent.base.advice import Message, head
from agent.cluster.wire import LEAVE
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.client.head_lookup import Roster
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.commands.shared.command_result import CommandResult, confirm
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.membership import JOIN_TIMEOUT
from agent.ctl.commands.shared.recovery import describe_source
from agent.ctl.commands.shared.sole_files import KEEP_ITS_DISK, describe_sole_files, read_sole_files, request_sole_files
from agent.ctl.display.blocks import Line
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.formats import format_count
from agent.heads.wire import LIST_HEADS


def add_arguments(parser: ArgumentParser) -> None:
    """Set the function of the command."""
    set_command(parser, leave, scope="one head")


def leave(arguments: Namespace) -> CommandResult:
    """Take a head out of its cluster."""
    agent = arguments.agent
    if (heads := _count_heads(arguments)) != 1:  # The agent refuses if this head is alone.
        cluster = f"its cluster of {heads}" if heads else "its cluster"
        name = head(agent.head, "Head ") if agent.head else "This head"
        line = Message("{} leaves {} and continues alone, with its own copy of the objects.", name, cluster)
        files = describe_sole_files(request_sole_files(agent, "self").by_head)
        confirm(arguments, "leave", CommandResult(None, lines=[line, *files]), word="leave")
    run = get_cluster_info(agent, "leave").run
    reply = request(agent, LEAVE, doing="leave", timeout=JOIN_TIMEOUT)
    sole_files = read_sole_files(reply)
    data = reply.raw_data | sole_files.as_json()
    if not agent.head:  # This head's agent cannot reach a head that has left.
        wait_for_restart(agent, run, "leave")
    left = reply.data
    lines: list[Line] = [f"{step.step}: {step.result}" for step in left.steps]
    remaining = format_count(len(left.remaining), "other head")
    lines.append(Message("{} has left {}, and continues alone.", head(left.left, "Head "), remaining))
    if left.records and left.records.unread_data:
        lines += describe_source(left.records)
    lines += describe_sole_files(sole_files.by_head, KEEP_ITS_DISK)
    return CommandResult(data, lines=lines, changed=True)


def _count_heads(arguments: Namespace) -> int | None:
    """Return the size of the cluster. None if the database is lost, or if the head was evicted: it may leave then."""
    try:
        reply = request(arguments.agent.on(None), LIST_HEADS, doing="list the heads")
    except CliError as err:
        if err.exit_status is not ExitStatus.FAILED:
            raise
        return None
    return None if reply.raw_meta.get("problem") else len(Roster(reply).members)
