"""cw-headctl database recover."""

from collections.abc import Iterator

from agent.base.text.advice import Message, Text, ctl, head, new_token_command
from agent.cluster.wire import RECOVER, RecoveryResult
from agent.ctl.client.agent_info import get_cluster_info
from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.head_lookup import request_roster
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.commands.shared.recovery import describe_recovery, describe_source
from agent.ctl.display.blocks import Block
from agent.ctl.display.errors import CliError
from agent.ctl.display.result import Result, notice

_RECOVER = "recover"


def recover_database(arguments: Arguments) -> Result[RecoveryResult]:
    """Continue with this head alone, after etcd has lost its quorum permanently."""
    agent = arguments.agent
    info = get_cluster_info(agent, _RECOVER)
    if reason := _find_refusal(agent, info.store):
        raise CliError(Message(t"cannot {_RECOVER}: {reason}"))
    plan = notice(
        "This head continues alone, with its own records.",
        *describe_recovery(agent),
        "First make sure that the other heads are off, and stay off. Otherwise you risk a split brain.",
    )
    arguments.display.confirm(_RECOVER, plan, word="recover")
    reply = request(agent, RECOVER, doing=_RECOVER)
    done = reply.data
    wait_for_restart(agent, info.run, _RECOVER)
    return Result(done, _render_recovered, json=reply.raw_data, changed=True)


def _find_refusal(agent: AgentEndpoint, engine: str) -> Text | None:
    """Return why this head needs no recovery. The agent would say so only after the confirmation."""
    if engine != "etcd":
        reason = "this head has its own database, which needs no quorum"
        return Message(t"{reason}. If it is corrupt, restore a backup. To list them: {ctl('database', 'backups')}")
    if _has_quorum(agent):
        evict = ctl("heads", "evict", "--down")
        return Message(t"the database has its quorum. To remove the heads that are down: {evict}")
    return None


def _has_quorum(agent: AgentEndpoint) -> bool:
    try:
        return request_roster(agent).has_quorum
    except CliError:
        return False


def _render_recovered(done: RecoveryResult) -> Iterator[Block]:
    make_token = new_token_command()
    yield Message(t"This head continues alone with {done.records} records. Make new tokens, such as: {make_token}")
    yield from describe_source(done)
    yield f"The backup is {done.backup.name}."
    for uid in done.others:
        yield Message(t"Left behind: {head(uid)}. To add it again, run here: {ctl('token', '--join', root=True)}")
    if done.others:
        yield "There, add --force to the printed command. That replaces that head's records, after a backup."
