"""cw-headctl heads ls, show and down."""

from collections.abc import Iterable, Mapping

from msgspec import Struct

from agent.base.text.advice import Message, head
from agent.base.text.head_names import name_heads
from agent.ctl.client.api import decode, request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import Roster
from agent.ctl.commands.heads import views
from agent.ctl.commands.heads.lookup import request_head
from agent.ctl.commands.heads.results import DownList, HeadList
from agent.ctl.commands.shared.head_states import find_roles
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.result import Result
from agent.doctor.wire import SHOW_REPORT, DatabaseLine, MembersLine
from agent.heads.wire import LIST_DOWN, LIST_HEADS, HeadSummary

_ROLES_TIMEOUT = 5.0


class _DatabaseReport(Struct, frozen=True):
    """The part of a Report that has the roles. An unknown form of another part must not hide the heads."""

    database: DatabaseLine | None = None
    members: MembersLine | None = None


def list_heads(arguments: Arguments) -> Result[HeadList]:
    """List the heads. Degraded if one is not up, or if the database has no quorum."""
    reply = request(arguments.agent, LIST_HEADS, doing="list the heads")
    meta = reply.meta
    roster = Roster(reply)
    roles = {}
    if arguments.display.is_terminal and len(roster.members) != 1:
        roles = _request_roles(arguments.agent, roster.members)
    listed = HeadList(
        heads=reply.data,
        witnesses=decode(meta.get("witnesses", {}), dict[str, HeadSummary]),
        names=name_heads(roster.members),
        roles=roles,
        heartbeat_timeout=meta["timeout"],
        standing=meta["standing"],
        problem=Message.from_steps(meta.get("problem_steps", ()), roster.problem or ""),
    )
    are_up = _are_up(listed.heads) and _are_up(listed.witnesses)
    status = degraded_if(listed.problem or not roster.has_quorum or not are_up)
    return Result(
        listed, views.heads_for_pipe, views.heads_for_terminal, json=reply.raw_data, exit_status=status, is_keyed=True
    )


def show_head(arguments: Arguments) -> Result[Mapping[str, object]]:
    """Show the fields of a head, also those of a newer agent. Degraded if it is not up."""
    reply = request_head(arguments, Message(t"show {head(arguments.uid, 'head ')}"))
    (record,) = reply.raw_data.values()
    status = degraded_if(not _are_up(reply.data))
    return Result(
        record, views.record_for_pipe, views.record_for_terminal, json=reply.raw_data, exit_status=status, is_keyed=True
    )


def list_down(arguments: Arguments) -> Result[DownList]:
    """List the heads that are down. Degraded if there are some, also unknown ones, or if there is no quorum."""
    reply = request(arguments.agent, LIST_DOWN, doing="list the heads that are down")
    listed = DownList(
        down=arguments.display.sort_heads(reply.data, lambda down: down.uid),
        unknown=arguments.display.sort_heads(reply.meta["unknown"]),
        standing=reply.meta["standing"],
        has_quorum=reply.has_quorum,
    )
    status = degraded_if(listed.down or listed.unknown or not listed.has_quorum)
    return Result(listed, views.down_for_pipe, views.down_for_terminal, json=reply.raw_data, exit_status=status)


def _request_roles(agent: AgentEndpoint, uids: Iterable[str]) -> dict[str, str]:
    """Return the roles in the database, which only the report has."""
    try:
        report = request(agent, SHOW_REPORT.typed(_DatabaseReport), doing="get the roles", timeout=_ROLES_TIMEOUT).data
    except CliError:
        return dict.fromkeys(uids, "unknown")
    if report.members or (report.database and report.database.adopted):  # In the site's etcd, no head has a role.
        return find_roles(report.members)
    return dict.fromkeys(uids, "unknown")


def _are_up(heads: Mapping[str, HeadSummary]) -> bool:
    return all(summary.state in ("up", "maintenance") for summary in heads.values())
