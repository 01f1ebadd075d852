"""cw-headctl leave."""

from argparse import ArgumentParser
from collections.abc import Iterator, Mapping

from msgspec import Struct

from agent.base.text.advice import Message, head
from agent.cluster.wire import LEAVE, LeaveResult
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import request_roster
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.commands.shared.declaration import set_command
from agent.ctl.commands.shared.ending_tokens import describe_tokens
from agent.ctl.commands.shared.membership import JOIN_TIMEOUT
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.shared.recovery import describe_source
from agent.ctl.commands.shared.sole_files import KEEP_ITS_DISK, describe_sole_files, read_losses, request_losses
from agent.ctl.display.blocks import Block
from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.display.formats import format_count
from agent.ctl.display.result import Result
from agent.heads.sole_files import SoleFiles
from agent.tokens.wire import TokenRecord


class LeavePlan(Struct, frozen=True):
    """The head that would leave. `uid` is None for this head, and `cluster_size` if it is unknown."""

    uid: str | None
    cluster_size: int | None
    sole_files: Mapping[str, SoleFiles]
    tokens: Mapping[str, TokenRecord]


class Departure(Struct, frozen=True):
    """What `leave` has done, and the files that the cluster has lost with the head."""

    result: LeaveResult
    sole_files: Mapping[str, SoleFiles]
    tokens: Mapping[str, TokenRecord]


def add_arguments(parser: ArgumentParser) -> None:
    """Set the function of the command."""
    set_command(parser, leave, scope="one head")


def leave(arguments: Arguments) -> Result[Departure]:
    """Take a head out of its cluster."""
    agent = arguments.agent
    cluster_size = _count_members(agent)
    if cluster_size != 1:  # The agent refuses if this head is alone.
        losses = request_losses(agent.on(None), agent.head or "self")  # Another head would want a token.
        plan = LeavePlan(agent.head, cluster_size, losses.sole_files, losses.tokens)
        arguments.display.confirm("leave", Result(plan, _render_plan, json=None), word="leave")
    run = get_cluster_info(agent, "leave").run
    reply = request(agent, LEAVE, doing="leave", timeout=JOIN_TIMEOUT)
    losses = read_losses(reply)
    if not agent.head:  # This head's agent cannot reach a head that has left.
        wait_for_restart(agent, run, "leave")
    departure = Departure(reply.data, losses.sole_files, losses.tokens)
    return Result(departure, _render_departure, json=reply.raw_data | losses.as_json(), changed=True)


def _count_members(agent: AgentEndpoint) -> int | None:
    """Return the size of the cluster. None if the database is lost, or if the head was evicted: it may leave then."""
    try:
        roster = request_roster(agent.on(None))
    except CliError as err:
        if err.exit_status is not ExitStatus.FAILED:
            raise
        return None
    if roster.problem:
        return None
    return len(roster.members)


def _render_plan(plan: LeavePlan) -> Iterator[Block]:
    name = head(plan.uid, "Head ") if plan.uid else "This head"
    cluster = "its cluster"
    if plan.cluster_size:
        cluster += f" of {plan.cluster_size}"
    yield Message(t"{name} leaves {cluster} and continues alone, with its own copy of the objects.")
    yield from describe_tokens(plan.tokens)
    yield from describe_sole_files(plan.sole_files)


def _render_departure(departure: Departure) -> Iterator[Block]:
    result = departure.result
    for step in result.steps:
        yield f"{step.step}: {step.result}"
    remaining = format_count(len(result.remaining), "other head")
    yield Message(t"{head(result.left, 'Head ')} has left {remaining}, and continues alone.")
    if result.records and result.records.unread_data:
        yield from describe_source(result.records)
    yield from describe_tokens(departure.tokens, have_ended=True)
    yield from describe_sole_files(departure.sole_files, KEEP_ITS_DISK)
