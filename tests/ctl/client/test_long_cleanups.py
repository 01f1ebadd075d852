"""A cleanup may take longer than the timeout of a request, while the agent answers other requests."""

import threading

import pytest

from agent.ctl.client.api import request
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.display.errors import CliError, ExitStatus
from agent.files.wire import LIST_UNUSED, REMOVE_UNUSED
from tests.support.ctl.scripted_agent import ok, scripted

SHORT = 0.02


def ask(tmp_path, endpoint, *, probes=3, is_running=True, timeout=None):
    """The agent answers after so many probes. One that is not running closes their connections."""
    may_answer = threading.Event()
    remaining = iter(range(probes - 1))

    def answer_late(_):
        may_answer.wait(30)
        return ok([])

    def answer_probe(_):
        if not is_running:
            raise ConnectionResetError
        if next(remaining, None) is None:
            may_answer.set()
        return ok(None)

    answers = {f"{endpoint.method} {endpoint.path}": answer_late, "GET /head/files/progress": answer_probe}
    with scripted(tmp_path, answers) as script:
        try:
            return request(AgentEndpoint(str(script.socket), timeout=timeout), endpoint, doing="clean", timeout=SHORT)
        finally:
            may_answer.set()


def test_a_removal_waits_while_the_agent_runs(tmp_path):
    assert ask(tmp_path, REMOVE_UNUSED).raw_data == []


@pytest.mark.parametrize(
    ("endpoint", "options", "may_go_on"),
    [
        (REMOVE_UNUSED, {"is_running": False}, True),
        (REMOVE_UNUSED, {"timeout": SHORT}, True),
        (REMOVE_UNUSED.query(dry_run=True), {"timeout": SHORT}, False),
        (LIST_UNUSED, {}, False),
    ],
)
def test_a_command_that_gives_up_says_whether_a_removal_may_go_on(tmp_path, endpoint, options, may_go_on):
    with pytest.raises(CliError) as raised:
        ask(tmp_path, endpoint, **options)
    assert raised.value.exit_status == ExitStatus.UNREACHABLE
    assert ("the removal may go on" in str(raised.value.reason)) is may_go_on
