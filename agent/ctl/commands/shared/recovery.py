"""What a head keeps if it continues alone, for `database recover` and `heads evict --force`."""

from __future__ import annotations

from agent.cluster.wire import PLAN_RECOVERY
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.ending_tokens import describe_tokens
from agent.ctl.display.blocks import Line
from agent.ctl.display.errors import CliError
from agent.ctl.display.formats import format_count
from agent.heads.wire import RecordSource
from agent.images.wire import ObjectEndpoints


def describe_source(origin: RecordSource) -> list[str]:
    """Return the lines that say which records a head continues with. None for an agent that does not say it."""
    names = {"member": "this head's etcd member", "copy": "the agent's copy"}
    lines = []
    if origin.reason:
        lines.append(f"The records come from {names[origin.source]}: {origin.reason}.")
    if origin.unread_data:
        lines.append(
            "Warning: the last changes of images, boot configurations and other objects may be missing. "
            f"The etcd member's data stay in {origin.unread_data} until you delete them."
        )
    return lines


def describe_recovery(agent: AgentEndpoint) -> list[Line]:
    """Return what this head keeps if it continues alone. Raises CliError.

    A head that was off, or has just joined, can lack much.
    """
    try:
        reply = request(agent, PLAN_RECOVERY, doing="plan the recovery")
    except CliError as err:
        if not err.lacks_route:
            raise
        return [_describe_copy(agent)]  # Agents before 0.3.0 always take their copy.
    plan = reply.data
    objects = format_count(plan.images, "image")
    if plan.bootconfigs is not None:  # An agent before 0.9.0 counts only images.
        repos = "1 repository" if plan.repos == 1 else f"{plan.repos} repositories"
        objects += f", {format_count(plan.bootconfigs, 'boot configuration')} and {repos}"
    if plan.source == "member":
        content = f"The etcd member has {objects}. Changes that it did not get are lost."
    else:
        content = _copy_line(objects, plan.copy_age)
    return [*describe_source(plan), content, *describe_tokens(plan.tokens)]


def _describe_copy(agent: AgentEndpoint) -> str:
    try:
        reply = request(agent, ObjectEndpoints("image").list_all, doing="list the images")
    except CliError:
        return "Changes that only the other heads know are lost."
    return _copy_line(format_count(len(reply.raw_data), "image"), reply.stale_seconds or 0)


def _copy_line(objects: str, age: float) -> str:
    return (
        f"The copy on this head has {objects}, and is {age:.0f} s old. Later changes are lost, "
        "also those made while this head was off."
    )
