"""Loading the configuration as a user who is not root."""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from agent.ctl.display.errors import CliError, ExitStatus
from agent.ctl.host.applied_config import load_config

NOBODY = 65534


@pytest.mark.parametrize(
    ("closed", "more", "status"),
    [
        ("head-agent.ini", "", ExitStatus.DENIED),
        ("base.ini", "", ExitStatus.DENIED),
        ("", "", ExitStatus.FAILED),
        ("", "[Permission denied]\n", ExitStatus.FAILED),
    ],
)
def test_sudo_is_advised_only_for_a_file_that_is_closed(closed, more, status):
    with TemporaryDirectory() as name:
        directory = Path(name)
        directory.chmod(0o755)
        (directory / "base.ini").write_text("")
        (directory / "head-agent.ini").write_text(f"[head]\nbase_ini = {directory}/base.ini\n{more}")
        for path in directory.iterdir():
            path.chmod(0 if path.name == closed else 0o644)
        user = os.geteuid()
        os.seteuid(user or NOBODY)
        try:
            with pytest.raises(CliError) as caught:
                load_config(directory / "head-agent.ini")
        finally:
            os.seteuid(user)
    assert caught.value.exit_status is status
    assert str(caught.value).endswith("use sudo") == (status is ExitStatus.DENIED)
