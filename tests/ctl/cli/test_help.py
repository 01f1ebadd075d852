"""The help of cw-headctl, and its answer to a mistyped command."""

import json
import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from agent import __version__
from agent.ctl.cli.command_tree import COMMANDS, GROUPS, subcommands, walk
from agent.ctl.cli.dispatch import check_options
from agent.ctl.cli.examples import EXAMPLES
from agent.ctl.cli.parser import build_parser, parse_arguments
from agent.ctl.cli.watch import check_watchable
from agent.ctl.display.errors import CliError
from tests.support.ctl.running import ctl

pytestmark = pytest.mark.release

PARSERS = {parser.prog.removeprefix("cw-headctl "): parser for parser in walk(build_parser())}
NO_AGENT = Path("/nonexistent/agent.sock")


@pytest.fixture(autouse=True)
def _narrow(monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")


def is_accepted(arguments):
    """Return whether the common options of a parsed command line work with its command."""
    arguments.root = False
    try:
        check_options(arguments)
        if arguments.watch:
            check_watchable(arguments)
    except CliError:
        return False
    return not (arguments.head and arguments.scope == "this head")


def test_the_overview_has_all_commands_in_groups_and_ends_with_the_first_step():
    done = ctl(NO_AGENT, "--help")
    lines = done.stdout.splitlines()
    assert done.returncode == 0
    assert len(lines) <= 30
    assert lines.count("") == len(GROUPS) + 1
    assert lines[-2].startswith("Start with: cw-headctl status")
    assert max(map(len, lines)) < 80
    assert [name for name in COMMANDS if not re.search(rf"^  {name} |cw-headctl {name}", done.stdout, re.M)] == []


@pytest.mark.parametrize("words", [[], ["--socket", "x"]])
def test_the_program_alone_shows_the_commands_and_fails(capsys, words):
    with pytest.raises(SystemExit) as end:
        parse_arguments(words)
    assert (end.value.code, *capsys.readouterr()) == (2, "", ctl(NO_AGENT, "--help").stdout)


@pytest.mark.parametrize("command", PARSERS)
def test_the_help_of_a_command_has_examples_that_work(command):
    text = PARSERS[command].format_help()
    examples = re.findall(r"^  (?:\S.*\| )?(sudo )?cw-headctl (.*)", text.replace("\\\n", ""), re.M)
    assert examples, "add one to agent/ctl/cli/examples.py"
    assert max(map(len, text.splitlines())) <= 80
    for sudo, words in examples:
        arguments = parse_arguments(shlex.split(words.partition(" > ")[0]))
        assert f"{arguments.command} ".startswith(f"{command} ")
        assert sudo or not arguments.root
        assert is_accepted(arguments)


def test_every_example_belongs_to_a_command():
    assert EXAMPLES.keys() <= PARSERS.keys()


@pytest.mark.parametrize("command", PARSERS)
def test_the_help_offers_a_common_option_only_if_the_command_accepts_it(command):
    parser = PARSERS[command]
    for option, value in (("all_heads", True), ("head", "rack-b"), ("watch", 2.0)):
        arguments = parse_arguments(["version"])
        vars(arguments).update(parser._defaults, **{option: value})
        is_offered = bool(re.search(rf"^  --{option.replace('_', '-')} ", parser.format_help(), re.M))
        assert is_offered is is_accepted(arguments), option


def test_options_that_have_no_effect_are_not_offered_but_still_pass():
    assert not re.search("--yes|--token-file", PARSERS["config show"].format_help())
    assert parse_arguments(["config", "show", "--yes", "--token-file", "x", "--head", "self"]).yes


@pytest.mark.parametrize(
    ("commands", "asks"),
    [
        ("images rm, files sync, services stop, leave, token make, database recover, setup", True),
        ("images add, images restore, database backup, ca rotate, join, token revoke, status", False),
    ],
)
def test_only_a_command_that_can_ask_offers_yes(commands, asks):
    assert [name for name in commands.split(", ") if ("\n  --yes, -y " in PARSERS[name].format_help()) != asks] == []


def test_arguments_stand_together_before_the_options():
    assert re.search(r"^Arguments:\n  NAME .*\n  FILE .*\n.*\n\nOptions:$", PARSERS["images add"].format_help(), re.M)


@pytest.mark.parametrize(
    ("words", "same"),
    [
        ("help", "--help"),
        ("help images", "images --help"),
        ("images help", "images --help"),
        ("help services restart", "services restart --help"),
        ("services help restart", "services restart --help"),
        ("services --head h2 help restart", "services restart --help"),
        ("services --watch 2 help", "services --help"),
        ("--head files files help rm", "files rm --help"),
        ("--json services help restart", "services restart --help"),
        ("help images list", "images ls --help"),
        ("version", "--version"),
    ],
)
def test_help_and_version_are_commands_and_need_no_agent(words, same):
    done = ctl(NO_AGENT, *words.split())
    assert done == ctl(NO_AGENT, *same.split())
    assert (done.returncode, done.stderr) == (0, "")


def test_the_version_is_data_too():
    assert json.loads(ctl(NO_AGENT, "version", "--json").stdout)["version"] == __version__


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("stauts", "Did you mean `cw-headctl status`?"),
        ("Status", "Did you mean `cw-headctl status`?"),
        ("imgaes show status", "Did you mean `cw-headctl images`?"),
        ("help servics", "Did you mean `cw-headctl services`?"),
        ("boot", "Did you mean `cw-headctl bootconfigs`?"),
        ("services restrat httpd", "Did you mean `cw-headctl services restart`?"),
        ("images delte a", "Did you mean `cw-headctl images rm`?"),
        ("restart httpd", "Did you mean `cw-headctl services restart`?"),
        ("files rm --dryrun", "Did you mean --dry-run?"),
        ("stat'us", "Did you mean `cw-headctl status`?"),
        ("token xyzzy", "The commands are make, ls, revoke"),
        ("xyzzy", "To list the commands, run: cw-headctl help"),
    ],
)
def test_a_mistyped_word_gets_the_nearest_one(words, advice):
    done = ctl(NO_AGENT, *words.split())
    assert (done.returncode, done.stdout) == (2, "")
    assert advice in done.stderr


@pytest.mark.parametrize(
    ("groups", "words"),
    [
        ("heads services images bootconfigs repos files database token", "ls list"),
        ("heads images bootconfigs repos files database token", "rm remove delete"),
        ("heads services images bootconfigs repos ca config", "show describe get"),
        ("images bootconfigs repos token", "add create"),
        ("images bootconfigs repos", "set update"),
    ],
)
def test_every_group_knows_the_same_words(groups, words):
    for group in groups.split():
        commands = subcommands(PARSERS[group])
        assert len({commands[word] for word in words.split()}) == 1, group


def test_argparse_adds_no_colours() -> None:
    argv = ["env", "PYTHON_COLORS=1", sys.executable, "-m", "agent.ctl", "heads", "evict"]
    error = subprocess.run(argv, capture_output=True, text=True, check=False).stderr
    assert error.startswith("usage: cw-headctl heads evict")
    assert "\x1b" not in error
