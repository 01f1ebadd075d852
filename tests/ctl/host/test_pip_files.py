"""The system files of an installation by pip."""

import re
import subprocess
from pathlib import Path

import pytest

from agent.base.host.installation import PACKAGE
from agent.config.system_files import SERVICE_UNIT
from agent.ctl.host.pip_files import CATALOGS, PREFIX, UNITS, render

PYTHON = Path("/opt/agent/bin/python")


def test_it_has_every_unit_and_catalog():
    written = {path.name for path in render(PYTHON, PACKAGE) if path.parent in (UNITS, CATALOGS)}

    assert written == {path.name for path in (PACKAGE.parent / "systemd").iterdir()}


def test_no_file_names_what_only_a_package_has():
    for path, text in render(PYTHON, PACKAGE).items():
        assert not re.findall(r"/usr/\S*(?:clusterware|cw-headctl)\S*|man:(?:clusterware|cw-|head-)\S*", text), path


@pytest.mark.parametrize(
    ("python", "word"),
    [
        ("/opt/a/python", "/opt/a/python"),
        ("/opt/a 5%/python", '"/opt/a 5%%/python"'),
        ("/${a}/python", ":/${a}/python"),
    ],
)
def test_the_unit_runs_this_python(python, word):
    assert f"\nExecStart={word} -I -m agent --config /etc/" in render(Path(python), PACKAGE)[UNITS / SERVICE_UNIT]


def test_the_command_passes_its_arguments_on(tmp_path):
    python = tmp_path / "$(a) `b` python"
    python.symlink_to("/bin/echo")
    script = render(python, PACKAGE)[PREFIX / "bin/cw-headctl"]

    assert subprocess.check_output(["sh", "-c", script, "sh", "a  b"], text=True) == "-I -m agent.ctl a  b\n"


@pytest.mark.parametrize("is_debian", [True, False])
def test_the_agent_waits_for_sshd_by_no_alias(tmp_path, monkeypatch, is_debian):
    monkeypatch.setattr("agent.ctl.host.pip_files._DEBIAN_VERSION", tmp_path if is_debian else tmp_path / "missing")
    lines = render(PYTHON, PACKAGE)[UNITS / SERVICE_UNIT].splitlines()
    awaited = " ".join(line.removeprefix("After=") for line in lines if line.startswith("After=")).split()
    assert ("ssh.service" in awaited, "sshd.service" in awaited) == (True, not is_debian)
