"""Threads that use a type for the first time, all at once, as those of `cw-headctl --all-heads` do."""

import subprocess
import sys

import pytest

from tests.support.ctl.running import ROOT

pytestmark = pytest.mark.release

RACE = """
import sys, threading, msgspec
from agent.ctl.client.api import decode

sys.setswitchinterval(1e-6)
names = [f"field{number}" for number in range(20)]
value = dict.fromkeys(names, [dict.fromkeys(names, [])])
text = msgspec.json.encode(value)
results = []

def use(kind, barrier):
    barrier.wait()
    results.append(%s)

for _ in range(100):
    inner = msgspec.defstruct("Inner", [(name, list[dict[str, int | None]]) for name in names])
    outer = msgspec.defstruct("Outer", [(name, list[inner]) for name in names])
    barrier = threading.Barrier(4)
    threads = [threading.Thread(target=use, args=(outer, barrier)) for _ in range(4)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
assert len(results) == 400
"""


@pytest.mark.parametrize("call", ["decode(value, kind)", "msgspec.json.decode(text, type=kind)"])
def test_the_first_use_of_a_type_in_several_threads_does_not_crash(call: str) -> None:
    subprocess.run([sys.executable, "-c", RACE % call], cwd=ROOT, check=True, timeout=120)
