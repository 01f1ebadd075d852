"""No wait of a thread hangs if the clock is set back."""

import os
import subprocess
import sys

import pytest

from agent.base.waiting import wait_until
from tests.support.agents.daemon import ROOT

SET_BACK = """
#include <semaphore.h>
/* As if the clock were set back by years during each wait that follows it. */
int sem_timedwait(sem_t *semaphore, const struct timespec *end) { return sem_wait(semaphore); }
"""
WAITS = """
import os, socket, sys, threading, time
from agent.base.host.accounts import AccountNames
from agent.base.threads import Threads, finish_work
from agent.ctl.host.silent_disks import list_unfinished
from agent.log.writer import JournalWriter

def hang(*_):
    started.set()
    threading.Event().wait()

started = threading.Event()
Threads("hung").submit(hang)
started.wait()
finish_work(0.1)
assert AccountNames(hang).get_blocking(0) is None
assert list_unfinished([hang, int]) == [True, False]

socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM).bind(sys.argv[1])  # Closed at once, so it refuses each line.
writer = JournalWriter(sys.argv[1])
writer.probe.start()
with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as journal:
    while not writer.probe.silence > 0.3:
        time.sleep(0.05)
    os.unlink(sys.argv[1])
    journal.bind(sys.argv[1])
    journal.recv(100)  # The probe has tried again.
    writer.flush()
    writer.close()
"""


def test_a_wait_ends_with_its_condition_or_its_timeout():
    answers = iter([False, False, True])
    assert wait_until(lambda: next(answers), 600)
    assert not wait_until(lambda: False, 0.001)


@pytest.mark.release
@pytest.mark.scripts
def test_the_waits_for_parts_that_hang_end(tmp_path):
    library = tmp_path / "set_back.so"
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, "-xc", "-"], input=SET_BACK, text=True, check=True)
    argv = [sys.executable, "-c", WAITS, tmp_path / "journal"]

    done = subprocess.run(argv, cwd=ROOT, env={**os.environ, "LD_PRELOAD": str(library)}, timeout=60, check=False)

    assert done.returncode == 0
