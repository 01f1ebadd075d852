"""The daemon takes the unit's allocator, and nothing else from the variables of Python."""

import json
import os
import subprocess
import sys

import pytest

from tests.support.agents.daemon import ROOT, read_allocator_settings

pytestmark = pytest.mark.scripts

# The launcher of the packages, with a report at the end.
PROGRAM = f"""\
#!{sys.executable} -I
import atexit, ctypes, json, os, runpy, sys

@atexit.register
def report():
    allocator = ctypes.PYFUNCTYPE(ctypes.c_char_p)(("_PyMem_GetCurrentAllocatorName", ctypes.pythonapi))()
    name = open("/proc/self/comm").read().strip()
    print(json.dumps([allocator.decode(), name, sys.flags.no_user_site, sys.flags.safe_path, sys.flags.optimize]))

sys.path.insert(0, {str(ROOT)!r})
runpy.run_module("agent", run_name="__main__", alter_sys=True)
"""


@pytest.mark.parametrize(
    ("variables", "allocator"),
    [(read_allocator_settings(ROOT), "malloc"), ({"PYTHONMALLOC": "mistyped"}, "pymalloc")],
    ids=["unit", "root"],
)
def test_only_the_allocator_of_the_unit_passes_the_isolation(tmp_path, variables, allocator):
    program = tmp_path / "head-agent"
    program.write_text(PROGRAM)
    program.chmod(0o755)
    (tmp_path / "argparse.py").write_text("raise SystemExit(78)")
    site = {"PYTHONHOME": str(tmp_path), "PYTHONPATH": str(tmp_path), "PYTHONOPTIMIZE": "2"}

    output = subprocess.check_output([program, "--version"], env=os.environ | site | variables, text=True)

    version, report = output.splitlines()
    assert version.startswith("clusterware-head-agent ")
    assert json.loads(report) == [allocator, "head-agent", 1, True, 0]
