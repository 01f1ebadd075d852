"""A signal ends cw-headctl in every wait, also if it arrives just before the wait begins."""

import os
import signal
import subprocess
import sys

import pytest

from tests.support.ctl.running import ROOT

PROGRAM = """
import _thread, os, signal, socket, sys, threading, time
import agent.ctl.__main__ as program
from agent.ctl.client.parallel import run_in_parallel
from agent.ctl.commands.shared.signals import unwind_on_signals
from agent.ctl.display.interaction import prompt

def miss(number):
    "As after a signal that came too early: Python has noted it, and the main thread sleeps."
    threading.Timer(0.2, _thread.interrupt_main, [number]).start()

def main(words):
    with unwind_on_signals():
        exec(words[0])

program.main = main
sys.exit(program.run())
"""
HEADS = "run_in_parallel(lambda uid: time.sleep(60), ['a'])"
ANSWER = "ours, theirs = socket.socketpair(); ours.settimeout(60); ours.recv(1)"
QUESTION = "prompt('Name', 'a')"


def run(statement):
    """Run a command that only executes the statement, on an input that stays open. Return its status and errors."""
    reader, writer = os.pipe()
    argv = ["env", "--default-signal", sys.executable, "-c", PROGRAM, statement]
    with open(reader) as keyboard, open(writer, "w"):
        done = subprocess.run(argv, cwd=ROOT, stdin=keyboard, capture_output=True, text=True, timeout=20, check=False)
    return done.returncode, done.stderr.removeprefix("Name [a]: ")


@pytest.mark.parametrize(
    ("number", "wait"),
    [(signal.SIGINT, HEADS), (signal.SIGINT, ANSWER), (signal.SIGINT, QUESTION), (signal.SIGTERM, ANSWER)],
    ids=["heads", "answer", "question", "terminated"],
)
def test_a_signal_that_has_not_woken_the_command_ends_it(number, wait):
    assert run(f"miss({number}); {wait}") == (-number, "")


def test_the_command_cleans_up_undisturbed():
    statement = """
try:
    miss(signal.SIGINT)
    time.sleep(60)
finally:
    time.sleep(0.3)
    print("cleaned up", file=sys.stderr)
"""
    assert run(statement) == (-signal.SIGINT, "cleaned up\n")


def test_a_second_signal_ends_a_slow_clean_up():
    statement = """
try:
    miss(signal.SIGINT)
    time.sleep(60)
finally:
    miss(signal.SIGINT)
    time.sleep(60)
"""
    assert run(statement) == (-signal.SIGINT, "")


def test_a_signal_that_the_command_blocks_stays_pending():
    statement = """
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGINT])
os.kill(os.getpid(), signal.SIGINT)
time.sleep(0.05)
print([number.name for number in signal.sigpending()], file=sys.stderr, flush=True)
os._exit(0)
"""
    assert run(statement) == (0, "['SIGINT']\n")


def test_signals_that_are_ignored_by_default_get_no_handler():
    """A handler would interrupt a write to a full pipe, and unbuffered output would lose the rest."""
    statement = """
for number in (signal.SIGCHLD, signal.SIGCONT, signal.SIGURG, signal.SIGWINCH):
    assert not callable(signal.getsignal(number)), number.name
"""
    assert run(statement) == (0, "")


def test_a_command_runs_where_no_thread_can_start():
    program = """
import sys, threading
from agent.ctl.__main__ import run
threading.stack_size(2**60)
sys.exit(run())
"""
    argv = [sys.executable, "-W", "error::ResourceWarning", "-c", program, "--help"]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
