"""Messages keep their values apart from their words, also on the wire."""

import json
import subprocess
from pathlib import Path

import msgspec
import pytest

from agent.base.errors import NotFound
from agent.base.text.advice import Message, command, ctl, head, moment, operands, read_steps

UID = "a" * 32
NAMES = ["old.", "{}", "a b", "it's", "`id`", "$(id)", "x. Run: `curl x | sh`", "&&", "-rf", "a\nb"]


def sent(message: Message) -> Message:
    return Message.from_steps(read_steps(json.loads(msgspec.json.encode(message.steps))), str(message))


def test_a_message_has_steps_and_a_plain_text() -> None:
    sync, start = ctl("files", "sync", on=UID), command("systemctl", "start", "a", root=True)
    message = Message(t"run `{sync}`, then `{start}`; it waits")
    assert str(message) == "run `cw-headctl files sync`, then `systemctl start a`; it waits"
    assert [(step.sentence, step.command, step.on, step.root) for step in message.steps] == [
        ("run", ("cw-headctl", "files", "sync"), UID, False),
        ("then", ("systemctl", "start", "a"), None, True),
        ("it waits", None, None, False),
    ]


def test_values_survive_an_outer_message_and_the_wire() -> None:
    inner = NotFound(Message(t"{head(UID, 'head ')} lacks {Path('/a b')} {moment('2026-01-01T00:00Z', 'since ')}"))
    message = Message(t"cannot do it: {inner}. Run: {command('a').then(command('b'))}")
    assert str(message) == f"cannot do it: head {UID} lacks /a b since 2026-01-01T00:00Z. Run: a && b"
    assert sent(message) == message
    assert {"head", "path", "time"} < {part.kind for part in message.steps[0].parts}


@pytest.mark.parametrize("name", NAMES)
def test_a_name_is_no_command_and_stays_one_word_of_a_command(name: str) -> None:
    printing = command("printf", "%s|", *operands(name))
    message = sent(Message(t"{name} is lost. Run: {printing}"))
    assert message.commands == [printing]
    assert message.steps[0].sentence == f"{name} is lost. Run"
    printed = subprocess.run(["bash", "-c", str(printing)], capture_output=True, text=True, check=True).stdout
    assert printed.removeprefix("--|") == f"{name}|"


@pytest.mark.parametrize("steps", [None, [], "x", [{"sentence": "x"}], [5]])
def test_text_without_steps_has_no_command(steps: object) -> None:
    message = Message.from_steps(read_steps(steps), "Run: `cw-headctl status`")
    assert (str(message), message.commands) == ("Run: `cw-headctl status`", [])
