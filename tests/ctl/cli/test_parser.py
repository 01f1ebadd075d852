"""The command line of cw-headctl."""

import inspect

import pytest

from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.parser import build_parser, parse_arguments
from tests.ctl.json_shapes import documented_shapes

COMMANDS = {parser.prog.removeprefix("cw-headctl "): parser for parser in walk(build_parser())}


@pytest.mark.parametrize("command", COMMANDS)
def test_each_command_has_help_and_a_function(command: str) -> None:
    parser = COMMANDS[command]
    assert parser.description
    assert all(action.help for action in parser._actions if action.option_strings or action.metavar != "COMMAND")
    if command not in ("files", "database"):
        assert inspect.getdoc(parser.get_default("run"))


def test_the_documentation_describes_the_json_of_each_command() -> None:
    paths = {command for command, parser in COMMANDS.items() if not [*walk(parser)]}
    assert paths <= set(documented_shapes())
    assert {name.partition(" --")[0] for name in documented_shapes()} <= set(COMMANDS)


@pytest.mark.parametrize("words", ["--timeout 5 services ls", "services --timeout 5 ls", "services ls --timeout 5"])
def test_common_options_work_before_and_after_the_command(words: str) -> None:
    arguments = parse_arguments(words.split())
    assert (arguments.timeout, arguments.json) == (5.0, False)


@pytest.mark.parametrize(
    ("short", "long"),
    [
        ("heads", "heads ls"),
        ("services", "services ls"),
        ("config --config x", "config check --config x"),
        ("token --join", "token make --join"),
    ],
)
def test_a_group_alone_means_its_first_command(short: str, long: str) -> None:
    first, second = (vars(parse_arguments(words.split())) for words in (short, long))
    del first["command"], second["command"]
    assert first == second


def test_a_time_may_begin_with_a_minus() -> None:
    assert parse_arguments(["logs", "--since", "-1h", "-f"]).since == "-1h"


@pytest.mark.parametrize(
    "words",
    ["", "files no", "no", "heads no", "token revoke", "heads evict", "heads evict a --down", "--timeout 0 heads"],
)
def test_wrong_arguments_end_with_status_2(words: str) -> None:
    with pytest.raises(SystemExit) as end:
        parse_arguments(words.split())
    assert end.value.code == 2


@pytest.mark.parametrize("names", ["--since x", "--since --since x", "--watch x", "--watch", "--json"])
def test_words_after_two_dashes_are_names_of_files(names: str) -> None:
    arguments = parse_arguments(["files", "rm", "--", *names.split()])
    assert arguments.filename == names.split()


def test_the_value_of_since_may_begin_with_a_dash() -> None:
    assert parse_arguments(["logs", "--since", "-1h"]).since == "-1h"
