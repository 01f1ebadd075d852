"""One declaration ties an endpoint's request, its answer, its route and its callers together."""

import subprocess
import sys

import pytest

from agent.base.api.endpoint import Endpoint
from tests.support.agents.daemon import ROOT

MISTAKES = """\
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.api import request
from agent.database.wire import CLEAN, LIST_BACKUPS, CleanRequest, CleanResult
from agent.web.request.context import RequestContext, Result
from agent.web.router import Route, RouteAccess

agent = AgentEndpoint("socket")
right: CleanResult = request(agent, CLEAN, CleanRequest(), doing="clean").data
answer: CleanResult = request(agent, LIST_BACKUPS, doing="list").data  # wrong
request(agent, CLEAN, {"plan": 1}, doing="clean")  # wrong


@Route(LIST_BACKUPS, RouteAccess.LOCAL)  # wrong
async def handle(context: RequestContext) -> Result[CleanResult]:
    return Result(right)
"""


@pytest.mark.release
def test_mypy_finds_a_wrong_answer_a_wrong_body_and_a_wrong_handler(tmp_path):
    (source := tmp_path / "mistakes.py").write_text(MISTAKES)
    done = subprocess.run([sys.executable, "-m", "mypy", source], cwd=ROOT, capture_output=True, text=True, check=False)
    found = {int(line.split(":")[1]) for line in done.stdout.splitlines() if ": error: " in line}
    assert found == {number for number, line in enumerate(MISTAKES.splitlines(), 1) if line.endswith("# wrong")}


def test_values_stay_values_in_a_path_and_a_query():
    endpoint = Endpoint("GET", "/image/{uid}/content").at("a/b?\\1\udce9")
    queried = endpoint.query(dry_run=True, force=False, slot=None, lines=0).query(filename="a b&c")
    assert queried.path == "/image/a%2Fb%3F%5C1%E9/content?dry_run=1&lines=0&filename=a%20b%26c"
