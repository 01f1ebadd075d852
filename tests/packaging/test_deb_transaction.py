"""How the scripts of the Debian package recognize the command that runs dpkg."""

import os
import re
import subprocess
from pathlib import Path

import pytest

SCRIPTS = Path(__file__).parents[2] / "packaging/deb"


@pytest.mark.parametrize("script", ["prerm", "postrm"])
@pytest.mark.parametrize("frontend", ["", "1"], ids=["dpkg", "apt"])
def test_without_proc_only_the_same_run_of_dpkg_is_the_same_command(tmp_path, script, frontend):
    """An empty answer would equal that of any other command, whose purge would then delete the keys."""
    [function] = re.findall(r"(?ms)^transaction\(\) \{.*?^\}", (SCRIPTS / script).read_text())
    program = f"{function.replace('/proc/', f'{tmp_path}/')}\ntransaction"
    environment = {**os.environ, "DPKG_FRONTEND_LOCKED": frontend}
    done = subprocess.run(["sh", "-ec", program], env=environment, capture_output=True, text=True, check=True)
    assert done.stdout == f"{os.getpid()}\n"
    assert not done.stderr
