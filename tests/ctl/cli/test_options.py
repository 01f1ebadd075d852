"""Options as people type them: repeated, abbreviated, and in other spellings."""

import shlex
from argparse import SUPPRESS
from pathlib import Path

import pytest

from agent.__main__ import main as daemon_main
from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.help import own_arguments
from agent.ctl.cli.parser import build_parser, parse_arguments
from tests.support.ctl.running import ctl
from tests.support.ctl.scripted_agent import scripted


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("--head a --head b services restart x", "head", "b"),
        ("--head a services --head=b restart x --head c", "head", "c"),
        ("--head status services", "command", "services"),
        ("--timeout 1min status --timeout 5", "timeout", 5),
        ("--json -y status --json --yes", "yes", True),
        ("bootconfigs set x --initramfs 'a b' --initrd c", "field:initramfs", "c"),
        ("images set x --frozen --no-frozen", "field:frozen", False),
        ("logs -n 5 -n7", "lines", "7"),
        ("config --config a check --config b", "config", "b"),
        ("token --lifespan 1h make", "lifespan", "1h"),
        ("token --join make", "join", True),
        ("token --subject a make", "subject", "a"),
        ("setup --services httpd --services '[a*, b]'", "services", "httpd, a*, b"),
        ("setup --services 'a*  b'", "services", "a*  b"),
        ("repos set x --url a --url b", "field:urls", ["a", "b"]),
        ("repos set x --unset iso --unset keys", "unset", ["iso", "keys"]),
        ("bootconfigs set x --chksum a --checksum b", "chksum", ["a", "b"]),
        ("images set x --description='-y means yes'", "field:description", "-y means yes"),
        ("images show help", "name", "help"),
        ("services restart images help", "service", ["images", "help"]),
    ],
)
def test_a_list_collects_and_otherwise_the_last_value_counts(line: str, name: str, value: object) -> None:
    assert getattr(parse_arguments(shlex.split(line)), name) == value


@pytest.mark.uid0
def test_a_token_gets_the_permissions_from_before_and_after_its_subcommand(tmp_path: Path) -> None:
    line = "token --lifespan 1h --permissions A,B make --permissions C --permissions D"
    with scripted(tmp_path, {}) as agent:
        ctl(agent.socket, *line.split())
    assert agent.requests[0].body["permissions"] == ["A", "B", "C", "D"]


def test_no_default_of_a_subcommand_overwrites_an_option_of_its_group() -> None:
    for group in walk(build_parser()):
        names = {action.dest for action in own_arguments(group)}
        for command in walk(group):
            assert all(action.default is SUPPRESS for action in own_arguments(command) if action.dest in names)


def test_a_warning_shows_no_secret(capsys: pytest.CaptureFixture[str]) -> None:
    parse_arguments(["setup", "--platform-url", "https://me:hidden@a/,https://b/"])
    warning = capsys.readouterr().err
    assert "is taken as one URL" in warning
    assert "hidden" not in warning


@pytest.mark.parametrize("option", ["repos set x --url", "repos add x --mirror", "setup --platform-url"])
@pytest.mark.parametrize(
    ("url", "warns"),
    [
        *((url, True) for url in ("http://a/x,https://b/y", "http://a/x http://b", "a,b", "http://a/x,b.org/y")),
        *((url, False) for url in ("http://a/x,y/z", "http://a/?arch=x86_64,noarch", "http://a/?to=http://b")),
    ],
)
def test_a_url_stays_whole_with_a_warning_if_it_looks_like_several(
    option: str, url: str, capsys: pytest.CaptureFixture[str], *, warns: bool
) -> None:
    values = vars(parse_arguments([*option.split(), url])).values()
    assert url in values or [url] in values
    assert ("is taken as one URL" in capsys.readouterr().err) is warns


@pytest.mark.parametrize(
    ("line", "advice"),
    [
        ("files rm --all --yes", "Did you mean --all-heads, which runs the command on every head?"),
        ("services --all", "Did you mean --all-heads"),
        ("files rm --dry", "Did you mean --dry-run?"),
        ("--all database clean --yes", "unrecognized arguments: --all"),
        ("services --all stop httpd --yes", "unrecognized arguments: --all"),
        ("files rm --y", "unrecognized arguments: --y"),
        ("status --js", "Did you mean --json?"),
        ("--hea head2 status", "unrecognized arguments: --hea. Did you mean --head?"),
        ("--head=head2 services --time 5 restart httpd", "unrecognized arguments: --time. Did you mean --timeout?"),
    ],
)
def test_an_abbreviation_is_refused(tmp_path: Path, line: str, advice: str) -> None:
    with scripted(tmp_path, {}) as agent:
        done = ctl(agent.socket, *line.split())
    assert (done.returncode, done.stdout, agent.routes) == (2, "", [])
    assert advice in done.stderr


@pytest.mark.parametrize(
    ("line", "command"),
    [
        ("heads --wait 300 ok-to-stop", "heads ok-to-stop"),
        ("files --dry-run rm", "files rm"),
        ("services --all pause --for 1h", "services pause"),
    ],
)
def test_an_option_before_its_command_is_refused(tmp_path: Path, line: str, command: str) -> None:
    with scripted(tmp_path, {}) as agent:
        done = ctl(agent.socket, *line.split())
    assert (done.returncode, agent.routes) == (2, [])
    assert f"Write it after `cw-headctl {command}`" in done.stderr


def test_the_daemon_refuses_an_abbreviation(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        daemon_main(["--check", "--config", str(tmp_path / "none")])
    assert "unrecognized arguments: --check" in capsys.readouterr().err
