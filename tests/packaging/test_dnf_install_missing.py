"""Which repository `make rpm` enables. Scripts stand in for dnf and rpm."""

import os
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.scripts

SCRIPT = Path(__file__).parents[2] / "packaging/scripts/dnf-install-missing"


@pytest.mark.parametrize(
    "name",
    [
        "codeready-builder-for-rhel-9-x86_64-rpms",
        "codeready-builder-for-rhel-9-rhui-rpms",
        "rhui-codeready-builder-for-rhel-9-x86_64-rhui-rpms",
    ],
)
def test_codeready_builder_is_found(tmp_path, name):
    listed = f"{name.replace('-rpms', '-debug-rpms')} Debug disabled\n{name} Builder disabled"
    for program, code in {"dnf": f'[ "$2" = repolist ] && echo "{listed}" || echo "$*"', "rpm": "exit 1"}.items():
        (tmp_path / program).write_text(f"#!/bin/sh\n{code}\n")
        (tmp_path / program).chmod(0o755)
    environment = {"PATH": f"{tmp_path}:{os.environ['PATH']}"}
    done = subprocess.run([SCRIPT, "-"], input="gcc", env=environment, capture_output=True, text=True, check=False)
    assert f"--enablerepo={name} gcc" in done.stdout + done.stderr
