"""Options as people type them: repeated, abbreviated, and in other spellings."""

from __future__ import annotations

import shlex
from argparse import ArgumentParser
from pathlib import Path

import pytest

from agent.__main__ import main as daemon_main
from agent.ctl.cli.command_tree import walk
from agent.ctl.cli.parser import build_parser, parse_arguments
from agent.ctl.commands.shared.declaration import name_of
from tests.support.ctl.running import ctl

ROOT_PARSER = build_parser()
PARSERS = {name_of(parser): parser for parser in (ROOT_PARSER, *walk(ROOT_PARSER))}
RELEASED = {
    line.partition(":")[0]: line.partition(":")[2].split()
    for line in Path(__file__).with_name("released_options.txt").read_text().splitlines()[1:]
}


@pytest.mark.parametrize(
    ("line", "name", "value", "dropped"),
    [
        ("--head a --head b services restart x", "head", "b", "--head a is"),
        ("--head a services --head=b restart x --head c", "head", "c", "--head a and --head b are"),
        ("--head a services --head a", "head", "a", None),
        ("--timeout 1min status --timeout 60", "timeout", 60, None),
        ("--timeout 1min status --time 5", "timeout", 5, "--timeout 1min is"),
        ("--json -y status --json --yes", "yes", True, None),
        ("bootconfigs set x --initramfs 'a b' --initrd c", "field:initramfs", "c", "--initramfs 'a b' is"),
        ("images set x --frozen --no-frozen", "field:frozen", False, "--frozen is"),
        ("logs -n 5 -n7", "lines", "7", "-n 5 is"),
        ("config --config a check --config b", "config", "b", "--config a is"),
        ("token --lifespan 1h make", "lifespan", "1h", None),
        ("token --join make", "join", True, None),
        ("token --permissions A,B make --permissions C --permissions A", "permissions", "A, B, C", None),
        ("setup --services httpd --services '[a*, b]'", "services", "httpd, a*, b", None),
        ("setup --services 'a*  b'", "services", "a*  b", None),
        ("repos set x --url a --url b", "field:urls", ["a", "b"], None),
        ("repos set x --unset iso --unset keys", "unset", ["iso", "keys"], None),
        ("bootconfigs set x --chksum a --checksum b", "chksum", ["a", "b"], None),
        ("images set x --description '-y means yes'", "field:description", "-y means yes", None),
    ],
)
def test_a_list_collects_and_otherwise_the_last_value_counts(
    line: str, name: str, value: object, dropped: str | None
) -> None:
    arguments = parse_arguments(shlex.split(line))
    assert getattr(arguments, name) == value
    assert [warning.partition(" ignored")[0] for warning in arguments.warnings] == ([dropped] if dropped else [])


@pytest.mark.parametrize(
    "line",
    [
        "join --token hidden1 --token=hidden2",
        "setup --platform-url https://me:hidden1@a/ --platform-url https://b/?key=hidden2",
        "bootconfigs set x --cmdline 'ro password=hidden1' --cmdline rw",
    ],
)
def test_a_warning_shows_no_secret(tmp_path: Path, line: str) -> None:
    done = ctl(tmp_path / "none", *shlex.split(line), "--all-heads")  # Refused before anything runs.
    assert "is ignored" in done.stderr
    assert "hidden" not in done.stderr + done.stdout


def test_the_daemon_warns_too(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    daemon_main(["--check-config", "--config", "first", "--config", str(tmp_path / "none")])
    assert "warning: --config first is ignored" in capsys.readouterr().err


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


def test_a_refused_rate_gets_no_warning_on_how_it_is_read(tmp_path: Path) -> None:
    done = ctl(tmp_path / "none", "files", "sync", "--rate", "1xb")
    assert (done.returncode, "is read as" in done.stderr) == (2, False)


def meaning(parser: ArgumentParser, word: str) -> list[str]:
    return [word] if word in parser._option_string_actions else [one[1] for one in parser._get_option_tuples(word)]


@pytest.mark.parametrize("command", RELEASED)
def test_every_abbreviation_of_a_release_keeps_its_meaning(command: str) -> None:
    options = {*RELEASED[""], *RELEASED[command], *([] if command else ["--version"])}
    for option in options:
        for word in (option[:end] for end in range(3, len(option) + 1)):
            if word == option or sum(other.startswith(word) for other in options) == 1:
                assert meaning(PARSERS[command], word) == [option], word


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("bootconfigs set x --init a", "field:initramfs", "a"),
        ("images set x --ch=a", "chksum", ["a"]),
        ("repos set x --che", "field:check", True),
        ("repos set x --checks a", "chksum", ["a"]),
        ("services logs x --s a", "socket", "a"),
        ("services logs x --si 1h", "since", "1h"),
        ("files rm --y", "yes", True),
    ],
)
def test_abbreviations(line: str, name: str, value: object) -> None:
    assert getattr(parse_arguments(line.split()), name) == value
