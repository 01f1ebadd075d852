"""ok-to-stop, evict and leave name the files that only one head has."""

from datetime import UTC, datetime, timedelta
from pathlib import Path

import msgspec
import pytest

from agent.base.text.formatting import rfc3339
from agent.cluster.wire import LeaveResult
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.shared.sole_files import describe_sole_files, request_losses
from agent.ctl.display.blocks import in_pipe
from agent.ctl.display.errors import CliError, ExitStatus
from agent.heads.sole_files import SoleFiles
from tests.support.ctl.running import ctl, down_head, evicted
from tests.support.ctl.scripted_agent import NO_ROUTE, ok, restarting, scripted

UID, OTHER = "3" * 32, "2" * 32
HEAD = {"uid": UID, "description": "head3", "state": "down", "last_seen": None}
SOLE = {UID: msgspec.to_builtins(SoleFiles(["rescue\x1b[2J.iso"], 1))}


def describe(**fields) -> list[str]:
    return [str(line) for line in in_pipe(describe_sole_files({UID: SoleFiles(**fields)}))]


def test_a_head_without_files_of_its_own_needs_no_words() -> None:
    assert describe(answered=False, unasked=[OTHER]) == []
    assert "cannot tell which files" in describe(is_complete=False)[0]


def test_old_knowledge_has_its_age_and_its_doubts() -> None:
    as_of = rfc3339(datetime.now(UTC) - timedelta(days=2, hours=1))
    lines = describe(
        files=["a"], total=1, possible=["b"], possible_total=1, answered=False, as_of=as_of, unasked=[OTHER]
    )
    assert lines == [
        f"{UID} could not be asked. It last reported its files 2 days ago.",
        f"Only {UID} had 1 file that objects refer to:",
        "  a",
        f"{UID} may have the only copy of 1 file:",
        "  b",
        f"These heads could not be asked, and may have copies: {OTHER}.",
        "Keep its disk until the files are on another head.",
    ]


def test_a_long_list_is_cut_and_sync_is_advised_only_where_it_copies() -> None:
    assert describe(files=["a"] * 1000, total=5000)[-2:] == [
        "  and 4980 more",
        "To copy them to the other heads first, run: cw-headctl --all-heads files sync",
    ]
    assert "sync" not in describe(files=["a"], total=1, can_sync=False)[-1]


@pytest.mark.parametrize(
    "command",
    [
        f"heads ok-to-stop {UID}",
        f"heads evict {UID} --dry-run",
        f"heads evict {UID} --yes",
        "heads evict --down --dry-run",
        "heads evict --down --yes",
        "leave --yes",
    ],
)
def test_the_command_names_the_files_and_succeeds(tmp_path: Path, command: str) -> None:
    meta = {"sole_files": SOLE}
    answers = {
        "GET /heads": ok({UID: HEAD, OTHER: HEAD}),
        f"GET /head/{UID}": ok({UID: HEAD}),
        f"GET /head/{UID}/ok-to-stop": ok(
            {"uid": UID, "ok": True, "obstacle": None, "reason": "fine", "sole_files": SOLE[UID]}
        ),
        f"GET /head/{UID}/sole-files": ok(SOLE),
        "GET /head/self/sole-files": ok(SOLE),
        f"DELETE /head/{UID}": ok(UID, meta=meta),
        "DELETE /heads/down?dry_run=1": evicted([down_head(UID, "head3")], **meta),
        "POST /heads/evict": evicted([down_head(UID, "head3")], **meta),
        "GET /head/peerurl": restarting(),
        "POST /database/leave": ok(LeaveResult(UID, "c", (OTHER,), []), meta=meta),
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, *command.split())
    assert done.returncode == ExitStatus.OK, done.stderr
    assert "\n  rescue" in done.stdout
    assert "\x1b" not in done.stdout + done.stderr
    assert ("\n  rescue" in done.stderr) == ("--yes" in command)  # The plan, before the question.


def test_an_agent_that_cannot_list_them_is_a_reason_for_a_warning(tmp_path: Path) -> None:
    with scripted(tmp_path, {f"GET /head/{UID}": ok({UID: HEAD}), f"GET /head/{UID}/sole-files": NO_ROUTE}) as agent:
        done = ctl(agent.socket, "heads", "evict", UID, "--dry-run")
    assert done.returncode == ExitStatus.OK
    assert "may have the only copy of files" in done.stderr


def test_an_agent_that_does_not_answer_is_more_than_a_warning(tmp_path: Path) -> None:
    with pytest.raises(CliError):
        request_losses(AgentEndpoint(str(tmp_path / "absent")), UID)
