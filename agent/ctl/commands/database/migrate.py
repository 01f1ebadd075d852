"""cw-headctl database migrate, which exists for the scripts of earlier releases."""

from __future__ import annotations

from agent.base.advice import Message, Text, ctl
from agent.cluster.wire import FORM_CLUSTER, MigrationResult
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import decode, request
from agent.ctl.commands.shared.command_result import CommandResult
from agent.ctl.commands.shared.options import Arguments


def migrate_database(arguments: Arguments) -> CommandResult:
    """Move the records of a single head to etcd, as `token --join` does."""
    from agent.ctl.commands.shared.membership import form_cluster  # The other subcommands start without it.

    info = get_cluster_info(arguments.agent, "migrate the database")
    if info.store == "etcd":
        data = request(arguments.agent, FORM_CLUSTER, doing="migrate the database").raw_data
        return CommandResult(data, lines=["Nothing to do: the records are in etcd."], changed=False)
    data = form_cluster(arguments, info.run)
    backup = decode(data, MigrationResult).backup
    lines: list[Text] = [
        "The records are in etcd now." + (f" The backup is {backup.name}." if backup else ""),
        Message("To add a head, run: {}", ctl("token", "--join", root=True)),
    ]
    return CommandResult(data, lines=lines, changed=True)
