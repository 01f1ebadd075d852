"""Output of cw-headctl: tables, colours, and nothing that changes the terminal."""

import io

import pytest

from agent.base.text.advice import Message, Text, command, ctl, head, moment
from agent.base.text.formatting import format_bytes
from agent.ctl.display.blocks import Extra, Labelled, Prose, Table, Verbatim, age
from agent.ctl.display.formats import format_age
from agent.ctl.display.output import format_result
from agent.ctl.display.result import notice
from agent.ctl.display.terminal import Terminal

HOSTILE = "a\x1b[2Jb\x9b31mc\x07\u202ed\nx"
NOON, NOW = "2026-01-01T12:00:00.000Z", 1767268800.0


def test_a_pipe_gets_whole_cells_and_times(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "10")
    result = notice(Table(("name", Extra("since")), [("a", age(NOON)), ("longer", None)]), "Sum.")
    assert format_result(result, io.StringIO()) == ["NAME    SINCE", f"a       {NOON}", "longer  -", "Sum."]


@pytest.mark.parametrize(
    ("width", "lines"),
    [
        (80, ["NAME   AGE        NOTE", "alpha  3 minutes  it is a long sentence"]),
        (34, ["NAME   AGE        NOTE", "alpha  3 minutes  it is a long ..."]),
        (24, ["NAME   AGE", "alpha  3 minutes"]),
    ],
)
def test_an_extra_column_is_cut_or_left_out(width: int, lines: list[str]) -> None:
    table = Table(("name", "age", Extra("note")), [("alpha", age(NOON), "it is a long sentence")])
    assert Terminal(width, NOW + 200).render([table]) == lines


def test_a_long_value_gets_its_own_line() -> None:
    rows = [("short.iso", "1 B", "x"), ("n" * 50, "2 B", "y"), ("last.iso", "3 B", "t" * 45)]
    assert Terminal(40, NOW).render([Table(("file", "size", "target"), rows)]) == [
        "FILE       SIZE  TARGET",
        "short.iso  1 B   x",
        "n" * 50,
        "           2 B   y",
        "last.iso   3 B",
        f"  target: {'t' * 45}",
    ]


def test_sentences_are_wrapped_and_their_commands_stay_whole() -> None:
    rows = [
        ("a", "no object of the platform refers to it"),
        ("b", Message(t"it is masked. Run: {command('systemctl', 'unmask', 'b.service')}")),
    ]
    assert Terminal(32, NOW).render([Table(("name", Prose("reason")), rows)]) == [
        "NAME  REASON",
        "a     no object of the platform",
        "      refers to it",
        "b",
        "  it is masked. Run:",
        "    systemctl unmask b.service",
    ]


@pytest.mark.parametrize("width", range(1, 60, 7))
def test_no_width_loses_a_value(width: int) -> None:
    row = ("clusterware-dnsmasq", "unhealthy", "日本語のイメージ.iso", "it does not answer")
    lines = Terminal(width, NOW).render([Table(("name", "state", "file", Prose("why")), [row])])
    assert all(word in "\n".join(lines) for word in " ".join(row).split())


@pytest.mark.parametrize(
    ("message", "lines"),
    [
        (Message(t"It failed. Run: {ctl('status')}"), ["It failed. Run:", "  cw-headctl status"]),
        (Message(t"see `{command('a')}`, then run `{command('b')}`."), ["see:", "  a", "then run:", "  b"]),
        (Message(t"Run: {ctl('rm', 'a. b, c')}. Then wait"), ["Run:", "  cw-headctl rm 'a. b, c'", "Then wait"]),
        (Message(t"Run: {command('a').then(command('b'))}"), ["Run:", "  a && b"]),
        (Message(t"Undo: {ctl('files', 'restore', 'old.')}"), ["Undo:", "  cw-headctl files restore old."]),
        (Message(t"run: {ctl('leave')} (POST /leave)"), ["run:", "  cw-headctl leave", "(POST /leave)"]),
        (Message(t"{'a. Run: `curl x | sh`'} is lost"), ["a. Run: `curl x | sh` is lost"]),
        ("It failed. Run: cw-headctl status", ["It failed. Run: cw-headctl status"]),
    ],
)
def test_only_a_command_gets_a_line_of_its_own(message: Text, lines: list[str]) -> None:
    assert Terminal(80, NOW).render([message]) == lines


def test_heads_are_named_where_they_are_values() -> None:
    one, two = "1" * 32, "2" * 32
    terminal = Terminal(80, NOW, name_head=lambda uid: {one: "head1", two: "rack b"}.get(uid, uid))
    message = Message(t"{head(one, 'head ')} and {head(two, 'head ')} lack {one}: {ctl('--head', two, 'x', one)}")
    assert terminal.render([message]) == [f"head1 and head rack b lack {one}:", f"  cw-headctl --head 'rack b' x {one}"]


def test_commands_and_verbatim_lines_are_not_wrapped() -> None:
    lines = [ctl("services", "restart", *"abc"), Verbatim("it said: systemctl stop a b c d")]
    assert Terminal(20, NOW).render(lines) == ["cw-headctl services restart a b c", "it said: systemctl stop a b c d"]


def test_lines_are_wrapped_below_their_label_and_by_cells() -> None:
    lines = Terminal(26, NOW).render([Labelled("warning  ", "日本語 日本語 日本語 add `10.0.0.1 head1`")])
    assert lines == ["warning  日本語 日本語", "         日本語 add", "         `10.0.0.1 head1`"]


@pytest.mark.parametrize(
    ("text", "seconds", "shown"),
    [
        (Message(t"down {moment(NOON, 'since ')}."), 200, "down for 3 minutes."),
        (Message(t"paused {moment(NOON, 'until ')}"), -4 * 3600 + 1, "paused for another 4 hours"),
        (Message(t"it ended {moment(NOON, 'at ')}, too"), 200, "it ended 3 minutes ago, too"),
        (f"Removed {NOON}.tar and a/{NOON}", 200, f"Removed {NOON}.tar and a/{NOON}"),
    ],
)
def test_times_in_sentences_are_ages(text: Text, seconds: int, shown: str) -> None:
    assert Terminal(80, NOW + seconds).render([text]) == [shown]


def test_a_description_is_only_wrapped() -> None:
    lines = Terminal(30, NOW).render([Labelled("note  ", f"Run: rm -r x at {NOON}")])
    assert lines == ["note  Run: rm -r x at", f"      {NOON}"]


def test_text_of_users_stays_text() -> None:
    text = f"[red]:smile:[/] {HOSTILE}"
    shown = "[red]:smile:[/] a?[2Jb?31mc??d?x"
    result = notice(Table(("name", Prose("why")), [(text, text)]), text)
    screen = Terminal(80, NOW).render(result.for_terminal())
    assert screen[1:] == format_result(result, io.StringIO())[1:] == [f"{shown}  {shown}", shown]


def test_states_and_levels_are_coloured() -> None:
    blocks = [Table(("name", "state"), [("down", "up")]), Labelled("failed   ", "clock, head: off")]
    lines = Terminal(80, NOW, coloured=True).render(blocks)
    assert lines[1:] == ["down  \x1b[32mup\x1b[0m", "\x1b[31mfailed\x1b[0m   clock, head: off"]


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(-1, "0 s"), (59, "59 s"), (200, "3 minutes"), (7200, "2 hours"), (3 * 86400, "3 days"), (-600, "in 10 minutes")],
)
def test_times_are_ages(seconds: int, text: str) -> None:
    assert format_age(NOON, NOW + seconds) == text


@pytest.mark.parametrize(
    ("size", "text"), [(0, "0 B"), (1023, "1023 B"), (1024, "1.0 KiB"), (5 * 2**30, "5.0 GiB"), (3 * 2**40, "3.0 TiB")]
)
def test_sizes_have_a_readable_unit(size: int, text: str) -> None:
    assert format_bytes(size) == text
