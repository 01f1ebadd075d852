"""The advice of another head acts on that head."""

from pathlib import Path

import pytest

from agent.base.text.advice import Message, command, ctl
from agent.base.text.remote_advice import LOCAL_ONLY, TAKE_HEAD_OPTION, direct_to_head
from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.parser import build_parser
from tests.support.ctl import running as support
from tests.support.ctl.running import THREE_HEADS, TWO, files, heads_answer
from tests.support.ctl.scripted_agent import refused, scripted


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        (Message(t"Run: {ctl('files', 'sync')}"), "Run: cw-headctl --head H files sync"),
        (Message(t"see `{ctl('status')}`."), "see `cw-headctl --head H status`."),
        (Message(t"Run: {ctl('files', 'empty-trash')}"), "Run: cw-headctl --head H files empty-trash"),
        (Message(t"Run: {ctl('files', 'accept-empty')}"), "Run (on H): cw-headctl --head H files accept-empty"),
        (Message(t"run `{ctl('leave')}`"), "run (on H) `cw-headctl leave`"),
        (Message(t"`{command('findmnt')}`"), "on H: `findmnt`"),
        (Message(t"It is full. {command('df')}"), "It is full. on H: df"),
        (Message(t"Run: {command('sync').then(ctl('doctor'))}"), "Run (on H): sync && cw-headctl --head H doctor"),
        (Message(t"Run: {ctl('heads', 'evict', 'X')}"), "Run: cw-headctl heads evict X"),
        (Message(t"Run: {ctl('--head', 'X', 'status')}"), "Run: cw-headctl --head X status"),
        (Message(t"On X: {ctl('status', on='X')}"), "On X: cw-headctl status"),
    ],
)
def test_a_command_gets_the_option_or_says_where_to_type_it(message: Message, expected: str) -> None:
    assert str(direct_to_head(message, "H")) == expected
    assert str(direct_to_head(direct_to_head(message, "H"), "relay")) == expected


def test_the_local_commands_are_those_of_the_parser() -> None:
    parsers = walk(build_parser([word for _, word in TAKE_HEAD_OPTION]))
    local = {tuple(parser.prog.split()) for parser in parsers if parser.get_default("scope") == "this head"}
    assert {words for words in local if words[:2] in TAKE_HEAD_OPTION} == set(LOCAL_ONLY)


def test_each_head_advises_to_empty_its_own_trash(tmp_path: Path) -> None:
    file = {"filename": "a.iso", "kind": "ISO 9660", "size": 2048, "modified": "-", "reason": "unreferenced"}
    kept = {"filename": "b.iso", "reason": "run df", "steps": Message(t"run {command('df')}").steps}
    listed = files([file], [kept])
    answers = {"GET /heads": heads_answer(THREE_HEADS)}
    answers |= dict.fromkeys(("DELETE /head/files/unused?dry_run=1", "POST /head/files/remove"), listed)
    with scripted(tmp_path, answers) as agent:
        everywhere = support.ctl(agent.socket, "--all-heads", "files", "rm", "-y").stdout
        plan = support.ctl(agent.socket, "--head", TWO, "files", "rm").stderr
    assert everywhere.count("To free it now: cw-headctl files empty-trash") == 1
    assert f"To free it now: cw-headctl --head {TWO} files empty-trash" in everywhere
    assert f"run (on {TWO}) df" in plan


@pytest.mark.parametrize(
    ("status", "code", "advice"),
    [
        (503, "systemd-away", f"To see why: cw-headctl --head {TWO} doctor"),
        (503, "unreachable", "On that head, run: systemctl status"),
        (401, "unauthorized", "run here as root: cw-headctl token"),
    ],
)
def test_the_hint_of_an_error(tmp_path: Path, status: int, code: str, advice: str) -> None:
    with scripted(tmp_path, {"GET /head/files/trash": refused(status, "no", code)}) as agent:
        assert advice in support.ctl(agent.socket, "--head", TWO, "files", "trash").stderr


def test_without_an_agent_the_advice_is_for_this_head(tmp_path: Path) -> None:
    assert "To see why: cw-headctl doctor" in support.ctl(tmp_path / "none", "--head", TWO, "files").stderr
