"""cw-headctl loads only what its command needs, because scripts run it in loops."""

import subprocess
import sys

import pytest

from tests.support.ctl.running import ROOT

pytestmark = pytest.mark.release

SLOW = {"agent.config.sections", "agent.ctl.cli.help", "agent.ctl.commands.logs.dev_log", "rich", "asyncio", "shutil"}
PROGRAM = """
import sys
before = set(sys.modules)
from agent.ctl.__main__ import run
sys.argv[1:1] = ["--socket", "/nonexistent/agent.sock"]
run()
print(*sys.modules.keys() - before)
"""


@pytest.mark.parametrize(
    "words", ["heads ls", "services status httpd", "database backups", "--head status services", "status"]
)
def test_a_command_does_not_load_other_commands_or_slow_modules(words):
    argv = [sys.executable, "-c", PROGRAM, *words.split()]
    loaded = set(subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=True).stdout.split())
    groups = {name.split(".")[3] for name in loaded if name.startswith("agent.ctl.commands.")}
    assert (groups - {"shared"}, loaded & SLOW) == ({words.removeprefix("--head status").split()[0]}, set())
