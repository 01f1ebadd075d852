"""--json: every failure is data, and every result says whether something has changed."""

import ast
import inspect
import json

import pytest

from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.parser import build_parser
from agent.ctl.cli.watch import WATCHABLE
from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import ONE, THREE, THREE_HEADS, TWO, ctl, heads_answer
from tests.support.ctl.scripted_agent import ok, refused, restarting, scripted

COMMANDS = {parser.get_default("command"): parser for parser in walk(build_parser()) if parser.get_default("run")}
BACKUP = {"name": "b", "path": "/b", "made": "2026-11-24T00:00:00Z", "bytes": 1}


def failure(done, status):
    """Return the failure that a command has printed. Standard error has the same text."""
    data = json.loads(done.stdout)
    assert (done.returncode, data["exit_status"], data["ok"]) == (status, status, False)
    assert data["error"] in done.stderr
    return data


def returned_results(function):
    """Yield each Result(...) that a function returns, itself or through another function."""
    for node in ast.walk(ast.parse(inspect.getsource(function))):
        if isinstance(node, ast.Return) and isinstance(call := node.value, ast.Call) and hasattr(call.func, "id"):
            if call.func.id == "Result":
                yield call
            elif inspect.isfunction(other := function.__globals__.get(call.func.id)):
                yield from returned_results(other)


@pytest.mark.parametrize("command", sorted(COMMANDS.keys() - WATCHABLE))
def test_each_result_of_a_command_that_can_change_something_says_whether_it_has(command):
    results = returned_results(COMMANDS[command].get_default("run"))
    silent = [ast.unparse(call) for call in results if "changed" not in (keyword.arg for keyword in call.keywords)]
    assert silent == [], "pass changed=, or add a command that only reads to WATCHABLE"


def test_wrong_arguments_of_each_command_are_data(tmp_path):
    for command in [*COMMANDS, "no-such-command", ""]:
        data = failure(ctl(tmp_path / "none", "--json", *command.split(), "--no-such-option"), ExitStatus.USAGE)
        assert (data["code"], data["changed"]) == ("usage", False), command


@pytest.mark.parametrize(
    "words", ["heads --json", "--json services", "--json --all-heads files unused", "token ls --json"]
)
def test_an_unreachable_agent_is_data(tmp_path, words):
    assert failure(ctl(tmp_path / "none", *words.split()), ExitStatus.UNREACHABLE)["code"] == "unreachable"


@pytest.mark.parametrize("words", ["heads", "heads --no-such-option", "heads show -- --json"])
def test_without_the_option_a_failure_prints_no_data(tmp_path, words):
    done = ctl(tmp_path / "none", *words.split())
    assert done.returncode
    assert done.stdout == ""


def test_a_refusal_has_the_code_of_the_agent(tmp_path):
    with scripted(tmp_path, {"POST /database/backups": refused(409, "another one runs", "busy")}) as agent:
        data = failure(ctl(agent.socket, "database", "backup", "--json"), ExitStatus.FAILED)
    assert (data["code"], data["changed"]) == ("busy", False)


def test_a_missing_confirmation_is_data(tmp_path):
    with scripted(tmp_path, {"GET /database/backups": ok([BACKUP])}) as agent:
        data = failure(ctl(agent.socket, "database", "remove-backup", "b", "--json"), ExitStatus.USAGE)
    assert "--yes" in data["error"]


@pytest.mark.uid0
def test_a_failure_after_a_change_says_so(tmp_path):
    answers = {
        "GET /head/peerurl": restarting("sqlite"),
        "POST /database/migrate": ok({}),
        "GET /heads": heads_answer(THREE_HEADS),
        "GET /head/self": ok({ONE: {"url": None}}),
    }
    with scripted(tmp_path, answers) as agent:
        assert failure(ctl(agent.socket, "token", "--join", "--json"), ExitStatus.FAILED)["changed"] is True


def test_each_head_says_whether_it_has_changed(tmp_path):
    by_head = {None: ok({}, meta={"changed": True}), TWO: ok({}, meta={"changed": False}), THREE: refused(503, "no")}
    answers = {"GET /heads": heads_answer(THREE_HEADS), "POST /head/services/resume": lambda one: by_head[one.head]}
    with scripted(tmp_path, answers) as agent:
        done = ctl(agent.socket, "--json", "--all-heads", "--yes", "services", "resume", "--all")
    assert done.returncode == ExitStatus.DEGRADED
    assert {uid: (one["ok"], one.get("data"), one["changed"]) for uid, one in json.loads(done.stdout).items()} == {
        ONE: (True, {}, True),
        TWO: (True, {}, False),
        THREE: (False, None, False),
    }
