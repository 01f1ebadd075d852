"""No command prints the records of a head without a quorum in silence. Each command has a recording."""

import pytest
from msgspec.structs import replace

from tests.ctl.snapshots.recording import RECORDINGS, read_cases
from tests.ctl.snapshots.transcript import replay_case

pytestmark = pytest.mark.release


def read_first_cases():
    """One case for each two first words that get an answer of this head."""
    cases = {}
    for path in sorted(RECORDINGS.glob("*/*.json"), key=lambda path: (path.parent.name != "healthy", path)):
        for case in read_cases(path):
            if case.answers and all(one.status and " on head" not in one.request for one in case.answers):
                cases.setdefault(tuple(case.command.split()[:2]), case)
    return cases.values()


@pytest.mark.parametrize("form", ["pipe", "json"])
def test_each_command_ends_with_one_warning(form):
    silent, tried = [], 0
    for case in read_first_cases():
        answers = [replace(one, headers=one.headers | {"X-Stale": "75"}) for one in case.answers]
        run, requests = replay_case(replace(case, answers=answers), form)
        lines = "".join(text for stream, text in run.writes if stream == "stderr").splitlines()
        warnings = [line for line in lines if line.startswith("Warning: this head has no quorum")]
        tried += bool(requests)
        if requests and (len(warnings) != 1 or warnings != lines[-1:] or run.writes[-1][0] != "stderr"):
            silent.append(case.command)
    assert tried > 60
    assert silent == []
