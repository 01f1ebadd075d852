"""After a change that restarts the agent, a command waits until the new agent can write."""

from pathlib import Path

import pytest

from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.restart_wait import wait_for_restart
from agent.ctl.display.errors import CliError
from tests.support.ctl.running import THREE_HEADS, heads_answer
from tests.support.ctl.scripted_agent import Envelope, in_turn, ok, restarting, scripted
from tests.support.ctl.virtual_time import virtual_time

__all__ = ["virtual_time"]

WELL = heads_answer(THREE_HEADS)
REMOVED = heads_answer(THREE_HEADS, problem="this head was removed")
NO_QUORUM = ok(THREE_HEADS, stale=9)
MANY_POLLS = 50
"""They take longer than a head may say that it was removed, and not as long as a restart may take."""


def count_polls(directory: Path, *heads: Envelope) -> int:
    with scripted(directory, {"GET /head/peerurl": restarting(), "GET /heads": in_turn(*heads)}) as agent:
        wait_for_restart(AgentEndpoint(str(agent.socket)), "the former run", "join")
    return agent.routes.count("GET /heads")


def test_a_removal_that_is_reported_only_briefly_is_waited_out(tmp_path: Path) -> None:
    """Just after a join, another head may not know this one yet."""
    assert count_polls(tmp_path, REMOVED, REMOVED, WELL) == 3


def test_a_lasting_removal_ends_the_wait_early_with_its_reason(tmp_path: Path) -> None:
    with pytest.raises(CliError, match="cannot join: this head was removed") as failure:
        count_polls(tmp_path, *[REMOVED] * MANY_POLLS, WELL)
    assert failure.value.changed


def test_the_quorum_gets_the_whole_time_after_a_brief_removal(tmp_path: Path) -> None:
    assert count_polls(tmp_path, REMOVED, *[NO_QUORUM] * MANY_POLLS, WELL) == MANY_POLLS + 2
