"""Runs journalctl for the commands that show a journal."""

import os
import subprocess

from agent.base.text.advice import Message
from agent.ctl.display.errors import CliError
from agent.log.journal_query import CLOSED_DIRECTORY, select_newest

MAY_NOT_READ = Message(
    t"you may not read it. Use sudo, or become a member of the group systemd-journal and log in again. "
    t"{CLOSED_DIRECTORY}"
)
JSON_OPTIONS = ("--output=json", "--quiet", "--all")
"""Only JSON lines, and no null for a long field."""


def run_journalctl(command: list[str], *, follow: bool, as_json: bool) -> None:
    """Replace this process by journalctl. With --json and without --follow, wait, and raise CliError if it fails."""
    command = select_newest(command)
    if follow or not as_json:
        os.execvp(command[0], command)
    done = subprocess.run(command, stderr=subprocess.PIPE, text=True, errors="replace", check=False)
    if done.returncode > 0:
        raise CliError(f"cannot read the journal: {' '.join(done.stderr.split())}")
