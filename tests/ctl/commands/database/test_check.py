"""`database check` counts only the records that it has read."""

import pytest

from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import ctl
from tests.support.ctl.scripted_agent import ok, scripted


@pytest.mark.parametrize(("records", "count"), [({}, "not known"), ({"head": 1}, "1 head")])
def test_a_database_that_cannot_be_read_is_not_called_empty(tmp_path, records, count):
    result = {"engine": "sqlite", "problems": ["the disk is full"], "records": records, "findings": [], "total": 0}
    with scripted(tmp_path, {"GET /database/check": ok(result | {"problem_steps": [[]]})}) as agent:
        done = ctl(agent.socket, "database", "check")
    assert done.returncode == ExitStatus.DEGRADED
    assert f"Records in sqlite: {count}." in done.stdout + done.stderr
