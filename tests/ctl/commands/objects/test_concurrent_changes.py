"""Objects and files change while a command plans or asks. It touches only what it has shown."""

from pathlib import Path

import pytest

from agent.copies.wire import CopyState, JobStatus, Outcome
from agent.ctl.display.errors import ExitStatus
from agent.images.wire import ImageUsage, ImageUser, PruneResult, Rollback
from tests.support.ctl.running import ONE, ctl, head, heads_answer
from tests.support.ctl.scripted_agent import (
    NO_ROUTE,
    Answers,
    Envelope,
    Request,
    Script,
    in_turn,
    ok,
    refused,
    scripted,
)

UID = "a" * 32
IMAGE = ok({UID: {"name": "a"}}, etag='"7"')
BOOTS_IT = ImageUser("bootconfig", "b" * 32, "compute", "image")


def usage(*users: ImageUser) -> ImageUsage:
    file = {"filename": None, "size": None, "modified": None}
    return ImageUsage(uid=UID, name="a", source="agent", revision=7, frozen=False, used_by=list(users), **file)


def changes(agent: Script) -> list[Request]:
    return [one for one in agent.requests if not one.route.startswith("GET") and "dry_run=1" not in one.route]


def test_rm_removes_only_the_revision_that_it_has_shown(tmp_path: Path) -> None:
    answers = {"GET /image/a": IMAGE, "GET /images/usage": ok([usage()]), f"DELETE /image/{UID}": ok(UID)}
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "images", "rm", "a", "--dry-run", "--yes").returncode == ExitStatus.OK
        assert ctl(agent.socket, "images", "rm", "a").returncode == ExitStatus.USAGE
        assert ctl(agent.socket, "images", "rm", "a", "--yes").returncode == ExitStatus.OK
    assert [one.if_match for one in changes(agent)] == ['"7"']


def test_rm_keeps_an_image_that_is_booted_by_the_time_of_the_consent(tmp_path: Path) -> None:
    answers: Answers = {"GET /image/a": IMAGE, "GET /images/usage": in_turn(ok([usage()]), ok([usage(BOOTS_IT)]))}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "images", "rm", "a", operator=lambda: "y")
    assert (done.returncode, changes(agent)) == (ExitStatus.FAILED, [])
    assert "boot configuration compute boots it" in done.stderr


@pytest.mark.parametrize(
    ("answer", "text"),
    [
        (NO_ROUTE, "may have another version"),
        (refused(503, "the platform is away"), "compute boots it"),
        (refused(500, "the agent has a bug"), "the agent has a bug"),
    ],
    ids=["other version", "no platform", "bug"],
)
def test_rm_keeps_a_booted_image_although_its_use_is_not_listed(tmp_path: Path, answer: Envelope, text: str) -> None:
    bootconfigs = ok({"b" * 32: {"name": "compute", "image": UID}})
    answers = {"GET /image/a": IMAGE, "GET /images/usage": answer, "GET /bootconfigs": bootconfigs}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "images", "rm", "a", "--yes")
    assert (done.returncode, changes(agent)) == (ExitStatus.FAILED, [])
    assert text in done.stderr


def test_a_rollback_undoes_only_the_revision_that_it_has_read(tmp_path: Path) -> None:
    rolled_back = ok(Rollback(UID, "a", {"cmdline": "quiet"}, []))
    answers = {
        "GET /bootconfig/a": ok({UID: {"name": "a", "cmdline": "debug"}}, etag='"7"'),
        "GET /images": ok({}),
        f"POST /bootconfig/{UID}/rollback?dry_run=1": rolled_back,
        f"POST /bootconfig/{UID}/rollback": rolled_back,
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "bootconfigs", "rollback", "a", "--dry-run").returncode == ExitStatus.OK
        assert ctl(agent.socket, "bootconfigs", "rollback", "a").returncode == ExitStatus.OK
    assert [one.if_match for one in changes(agent)] == ['"7"']


def test_a_prune_sends_the_revisions_that_it_has_shown(tmp_path: Path) -> None:
    plan = ok(PruneResult([usage()], 0, [], 60.0, 0, None, 1.0, 1.0))
    words = ("images", "prune", "--older-than", "1min")
    with scripted(tmp_path, {"POST /images/prune?dry_run=1": plan, "POST /images/prune": plan}) as agent:
        assert ctl(agent.socket, *words, "--dry-run", "--yes").returncode == ExitStatus.OK
        assert ctl(agent.socket, *words).returncode == ExitStatus.USAGE
        assert ctl(agent.socket, *words, "--yes").returncode == ExitStatus.OK
    assert [one.body for one in changes(agent)] == [{"older_than": "1min", "images": {UID: 7}}]


@pytest.mark.parametrize(
    ("options", "answer", "repairs"),
    [
        ("", "n", []),
        ("--dry-run --yes", "n", []),
        ("", "y", [["damaged"]]),
        ("--yes", "n", [["missing", "damaged"]]),
        ("--yes --no-repair", "n", [[]]),
        ("--yes --all-heads", "n", [["damaged"]]),
    ],
)
def test_a_sync_replaces_only_what_the_consent_covers(
    tmp_path: Path, options: str, answer: str, repairs: list[list[str]]
) -> None:
    """A file that was missing can come back meanwhile, and differ."""
    outcomes = [Outcome("missing", CopyState.MISSING), Outcome("damaged", CopyState.DAMAGED)]
    job = ok(JobStatus("j", running=False, done=2, total=2, progress=None, files=outcomes, changed=False, reason=None))
    answers = {
        "GET /heads": heads_answer({ONE: head(ONE, "a")}),
        "POST /head/files/sync?dry_run=1": job,
        "POST /head/files/sync": job,
    }
    with scripted(tmp_path, answers) as agent:
        ctl(agent.socket, "files", "sync", *options.split(), operator=lambda: answer)
    assert [one.body["repair"] for one in changes(agent)] == repairs
