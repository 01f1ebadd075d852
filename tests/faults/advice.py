"""Tries an advised command: one that only reads as printed, and any other as far as a dry run goes."""

import shutil
import subprocess

from agent.ctl.cli.parser import parse_arguments
from agent.ctl.cli.watch import WATCHABLE
from agent.ctl.commands.logs.journal import journalctl_command
from agent.ctl.display.errors import ExitStatus
from tests.support.ctl.running import ctl

_READING_PROGRAMS = ("df", "findmnt", "ls", "namei")
_HARMLESS = ("token", "token make", "version")


def try_command(socket, words):
    """Raise AssertionError if the command is refused for its words. The state of the head may still refuse it."""
    program, *rest = words
    if program == "journalctl":
        _try_journalctl(words)
    elif program in _READING_PROGRAMS and shutil.which(program):
        done = subprocess.run(words, capture_output=True, text=True, timeout=60, check=False)
        assert "--help" not in done.stderr, done
    elif program == "cw-headctl" and "--help" not in rest:
        _try_own(socket, rest)


def _try_own(socket, words):
    arguments = parse_arguments(words)
    if arguments.command == "logs":
        _try_journalctl(journalctl_command(arguments))
    elif arguments.command in WATCHABLE or (arguments.command in _HARMLESS and "--join" not in words):
        done = ctl(socket, *words)
        assert done.returncode != ExitStatus.USAGE, (words, done)
    elif hasattr(arguments, "dry_run") and not arguments.root:  # Those of root look at this machine.
        end = words.index("--") if "--" in words else len(words)
        done = ctl(socket, *words[:end], "--dry-run", *words[end:])
        assert done.returncode != ExitStatus.USAGE, (words, done)


def _try_journalctl(words):
    """These heads have no journal. journalctl checks the options that stand before --version."""
    if shutil.which("journalctl"):
        done = subprocess.run([*words, "--version"], capture_output=True, check=False)
        assert done.returncode == 0, done
