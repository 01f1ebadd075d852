"""How many heads have a new file, and `--wait`, with a scripted agent."""

import json

import pytest

from agent.base.text import advice
from agent.boot.wire import SetHeads
from agent.copies.wire import CopyState, FailureCause, FileHolders, HeadAnswer, JobStatus, Outcome
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.objects.formats import describe_behind
from agent.ctl.commands.objects.records import IMAGE, ReceivedObject
from agent.ctl.commands.objects.rollout.copies import count_copies, wait_for_copies
from agent.ctl.commands.objects.views import copy_count
from agent.ctl.display.errors import CliError
from tests.support.ctl.running import ONE, TWO, ctl, head, heads_answer
from tests.support.ctl.scripted_agent import ok, refused, scripted
from tests.support.ctl.virtual_time import virtual_time

__all__ = ["virtual_time"]

FIELDS = {"uid": "a" * 32, "name": "a", "content": {"filename": "f"}}
ADVICE = advice.Message(t"it is full. Run: {advice.ctl('files', 'empty-trash')}")
FULL = Outcome("f", CopyState.MISSING).blocked_by(FailureCause.NO_SPACE, "the disk is full")


def job(*files, running=False, reason=None, steps=()):
    return ok(JobStatus("j", running, 0, 1, None, files, changed=False, reason=reason, reason_steps=steps))


def cluster(*states, head_state="up"):
    """The second head has these states in turn, and keeps the last."""
    left = list(states)

    def holders(_request):
        state = left.pop(0) if len(left) > 1 else left[0]
        groups = {"present": (ONE, TWO)} if state == "present" else {"present": (ONE,), state: (TWO,)}
        silence = "it did not answer" if state == "unknown" else None
        heads = {ONE: HeadAnswer("a", answered=True), TWO: HeadAnswer("b", not silence, silence)}
        return ok([FileHolders("f", **groups)], meta={"self": ONE, "heads": heads})

    return {
        "GET /images/holders": holders,
        "GET /heads": heads_answer({ONE: head(ONE, "a"), TWO: head(TWO, "b", state=head_state)}),
        "GET /image/a": ok({FIELDS["uid"]: FIELDS}),
        "GET /bootconfigs/sets": ok([]),
    }


@pytest.mark.parametrize(
    ("answers", "line"),
    [
        (cluster("fetching"), "The content is on 1 of 2 heads, being copied to 1."),
        (cluster("missing"), "For the others: cw-headctl --all-heads files sync"),
        ({}, "It is not known which heads"),
    ],
)
def test_the_copies_are_counted(tmp_path, answers, line):
    with scripted(tmp_path, answers) as agent:
        (shown,) = copy_count(count_copies(AgentEndpoint(str(agent.socket)), {"content": "f"}))
    assert line in str(shown)


def test_wait_has_a_missing_file_fetched_and_ends_when_all_have_it(tmp_path):
    answers = cluster("unknown", "missing", "fetching", "unread", "present") | {
        "POST /head/files/sync": job(running=True)
    }
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "images", "set", "a", "--wait")
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "Its files are on 2 of 2 heads.")
    (sync,) = (one for one in agent.requests if one.route.startswith("POST"))
    assert (sync.head, sync.body["filenames"], sync.body["repair"]) == (TWO, ["f"], [])


@pytest.mark.parametrize(
    ("answers", "options", "reason"),
    [
        (cluster("unknown", head_state="down"), [], "it did not answer"),
        (cluster("damaged"), [], "its copy of f differs"),
        (cluster("fetching"), ["--timeout", "0.5"], "--timeout"),
    ],
)
def test_wait_fails_if_it_cannot_end(tmp_path, answers, options, reason):
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--json", "images", "set", "a", "--wait", *options)
    assert done.returncode
    assert reason in json.loads(done.stdout)["error"]


@pytest.mark.parametrize(
    ("answers", "reason"),
    [
        (cluster("unknown"), "it did not answer"),
        (cluster("missing") | {"POST /head/files/sync": job(FULL)}, "it cannot fetch f: the disk is full"),
        (cluster("missing") | {"POST /head/files/sync": refused(409, "it is the platform's")}, "the platform's"),
    ],
)
def test_wait_gives_up_on_a_head_that_gets_no_further(tmp_path, answers, reason):
    with scripted(tmp_path, answers) as agent, pytest.raises(CliError, match=f"only on 1 of 2 heads.*{reason}"):
        wait_for_copies(AgentEndpoint(str(agent.socket)), ReceivedObject(IMAGE, FIELDS, None), stall_timeout=0.05)


@pytest.mark.parametrize(
    "answer",
    [
        job(FULL.blocked_by(FailureCause.NO_SPACE, ADVICE)),
        job(reason=str(ADVICE), steps=ADVICE.steps),
        refused(507, str(ADVICE), steps=ADVICE.steps),
    ],
    ids=["file", "job", "refusal"],
)
def test_the_advice_of_the_other_head_names_that_head(tmp_path, answer):
    answers = cluster("missing") | {"POST /head/files/sync": answer}
    with scripted(tmp_path, answers) as agent, pytest.raises(CliError, match=f"--head {TWO} files empty-trash"):
        wait_for_copies(AgentEndpoint(str(agent.socket)), ReceivedObject(IMAGE, FIELDS, None), stall_timeout=0.05)


def test_wait_ends_with_the_copies_if_there_are_no_boot_sets(tmp_path):
    with scripted(tmp_path, cluster("present") | {"GET /bootconfigs/sets": ok([])}) as agent:
        done = ctl(agent.socket, "images", "set", "a", "--wait")
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "Its files are on 2 of 2 heads.")


def test_a_head_that_verifies_a_set_is_not_said_to_serve_another_one():
    behind = {ONE: "its image is not verified yet", TWO: "it is down"}
    boot_set = SetHeads("uid", "node", "url", is_refused=False, in_force=[], behind=behind, awaiting=[ONE])
    assert list(map(str, describe_behind([boot_set]))) == [
        f"Head {ONE} is waiting for the files of node: its image is not verified yet.",
        f"Head {TWO} does not serve the current version of node: it is down.",
    ]


def boot_set_behind(*in_force):
    behind = {TWO: "it does not answer"}
    return ok([SetHeads("b" * 32, "node", "url", is_refused=False, in_force=in_force, behind=behind, awaiting=[])])


def test_wait_skips_a_head_that_is_off_in_maintenance(tmp_path):
    with scripted(tmp_path, cluster("unknown", head_state="maintenance")) as agent:
        done = ctl(agent.socket, "images", "set", "a", "--wait")
    assert (done.returncode, done.stdout.splitlines()[-1]) == (0, "Its files are on 1 of 2 heads.")
    assert f"Skipped head {TWO}" in done.stderr


@pytest.mark.parametrize(("heard_by", "more"), [({ONE: 1.0}, {}), ({}, {"stale": 9})], ids=["running", "no quorum"])
def test_wait_skips_no_head_that_may_still_run(tmp_path, heard_by, more):
    status, heads = heads_answer({ONE: head(ONE, "a"), TWO: head(TWO, "b", state="maintenance", heard_by=heard_by)})
    answers = cluster("unknown") | {"GET /heads": (status, heads | more)}
    with scripted(tmp_path, answers) as agent, pytest.raises(CliError, match="only on 1 of 2 heads"):
        wait_for_copies(AgentEndpoint(str(agent.socket)), ReceivedObject(IMAGE, FIELDS, None), stall_timeout=0.05)


@pytest.mark.parametrize(
    ("head_state", "in_force", "status"), [("maintenance", [ONE], 0), ("maintenance", [], 1), ("down", [ONE], 1)]
)
def test_wait_needs_a_head_that_serves_the_set(tmp_path, head_state, in_force, status):
    fields = {"uid": "b" * 32, "name": "node", "kernel": {"filename": "f"}}
    answers = cluster("present", head_state=head_state) | {
        "GET /bootconfig/node": ok({fields["uid"]: fields}),
        "GET /bootconfigs/sets": boot_set_behind(*in_force),
    }
    with scripted(tmp_path, answers) as agent:
        assert ctl(agent.socket, "bootconfigs", "set", "node", "--wait").returncode == status
