"""What a head keeps if it continues alone, for `database recover` and `heads evict --force`."""

from agent.cluster.wire import PLAN_RECOVERY
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.ending_tokens import describe_tokens
from agent.ctl.display.blocks import Line
from agent.ctl.display.formats import format_count
from agent.heads.wire import RecordSource


def describe_source(origin: RecordSource) -> list[str]:
    """Return the lines that say which records a head continues with."""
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
    plan = request(agent, PLAN_RECOVERY, doing="plan the recovery").data
    repos = "1 repository" if plan.repos == 1 else f"{plan.repos} repositories"
    objects = (
        f"{format_count(plan.images, 'image')}, {format_count(plan.bootconfigs, 'boot configuration')} and {repos}"
    )
    if plan.source == "member":
        content = f"The etcd member has {objects}. Changes that it did not get are lost."
    else:
        content = (
            f"The copy on this head has {objects}, and is {plan.copy_age:.0f} s old. Later changes are lost, "
            "also those made while this head was off."
        )
    return [*describe_source(plan), content, *describe_tokens(plan.tokens)]
