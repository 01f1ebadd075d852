"""cw-headctl database migrate: moves the records of a single head from SQLite to etcd."""

from collections.abc import Iterator

from agent.base.text.advice import Message, ctl
from agent.cluster.wire import FORM_CLUSTER, MigrationResult
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.blocks import Block
from agent.ctl.display.result import Result
lazy from agent.ctl.commands.shared.membership import form_cluster  # The other subcommands start without it.

_MIGRATE = "migrate the database"


def migrate_database(arguments: Arguments) -> Result[MigrationResult] | Result[None]:
    """Move the records of a single head to etcd, as `token --join` does."""
    info = get_cluster_info(arguments.agent, _MIGRATE)
    if info.store == "etcd":
        reply = request(arguments.agent, FORM_CLUSTER, doing=_MIGRATE)  # It changes nothing. --json needs its answer.
        return Result(None, _render_unchanged, json=reply.raw_data, changed=False)
    reply = form_cluster(arguments, info.run)
    return Result(reply.data, _render_migrated, json=reply.raw_data, changed=True)


def _render_unchanged(_: None) -> Iterator[Block]:
    yield "Nothing to do: the records are in etcd."


def _render_migrated(done: MigrationResult) -> Iterator[Block]:
    if done.backup:
        yield f"The records are in etcd now. The backup is {done.backup.name}."
    else:
        yield "The records are in etcd now."
    yield Message(t"To add a head, run: {ctl('token', '--join', root=True)}")
