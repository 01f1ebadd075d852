"""The refusals of an agent with --dev name only paths and commands that work for it."""

import json
import shlex
from pathlib import Path

import pytest

from tests.support.agents.dev_agent import ordinary_user

pytestmark = [pytest.mark.release, pytest.mark.programs("curl")]


@pytest.fixture(scope="module", params=["short", f"it's $mine/{'long' * 30}"], ids=["short", "long"])
def agent(request):
    with ordinary_user() as user, user.agent(shlex.quote(request.param)) as agent:
        yield agent


def send(agent, path, options=""):
    return json.loads(agent.output(f"curl -sk {options} '{agent.fact('API')}{path}'"))


def advised_command(refusal):
    (line,) = (step["line"] for step in refusal["steps"] if step["command"])
    assert refusal["reason"].endswith(line)
    return line


@pytest.mark.rare
@pytest.mark.parametrize(
    ("path", "options"),
    [
        ("/head/files/unused", ""),
        ("/head/files/unused", '--cert "${CW_HEADCTL_SOCKET%/*}/state/head.pem"'),
        ("/api/v1/head/files/unused", "-H 'Authorization: Bearer x'"),
        ("/head/files/unused?dry_run=1&force=1", "-X DELETE"),
        ("/head/files/unused?dryrun=[1]", "-g -X DELETE"),
        ("/head/files/unused", """-X DELETE -d '{"filenames": ["a.iso"]}'"""),
        ("/head/files/unused", f"-X DELETE -H 'X-Head: {'a' * 32}'"),
        ("/head/services", ""),
        ("/head/services", """-d '{"status": "restart", "services": ["no-such-service"]}'"""),
        ("/head/files/remove", "--data-raw @no-such-file"),
        ("/database/leave", "-X POST"),
    ],
)
def test_a_route_for_other_heads_names_the_same_request_on_the_socket(agent, path, options):
    refusal = send(agent, path, options)

    assert refusal["code"] == "not-a-known-head"
    assert "/var/lib" not in refusal["reason"]
    answer = json.loads(agent.output(advised_command(refusal)))
    on_socket = f"""cd "${{CW_HEADCTL_SOCKET%/*}}"; curl -s --unix-socket agent.sock {options} 'http://head{path}'"""
    expected = json.loads(agent.output(on_socket))
    assert (answer.get("code"), answer.get("reason")) == (expected.get("code"), expected.get("reason"))
    assert answer.get("meta", {}).keys() == expected.get("meta", {}).keys()


def test_a_long_body_is_neither_repeated_nor_dropped(agent):
    body = shlex.quote(json.dumps({"filenames": ["a.iso"] * 500}))

    line = advised_command(send(agent, "/head/files/unused", f"-X DELETE -d {body}"))

    assert "a.iso" not in line
    assert json.loads(agent.output(f"echo {body} | {line}"))["code"] == "invalid"


def test_the_log_does_not_advise_a_strangers_request(agent):
    send(agent, "/database/leave", "-X POST")

    log = Path(agent.fact("directory"), "agent.log").read_text()
    assert "/database/leave" in log
    assert "curl" not in log


@pytest.mark.rare
def test_the_introduction_shows_a_route_for_other_heads(agent):
    (line,) = (line for line in agent.commands if "/head/files/unused" in line)

    assert json.loads(agent.output(line))["success"]


@pytest.mark.rare
def test_the_introduction_works_in_a_checkout_without_the_programs():
    with ordinary_user() as user:
        (user.home.parent / "bin/cw-headctl").unlink()
        with user.agent() as agent:
            until_status = agent.commands[: agent.commands.index("cw-headctl status") + 1]
            assert "Everything is well." in user.output("\n".join(["unset PYTHONPATH", *until_status]))
