"""The starts of an agent that crashes are delayed, and a start loads only what the agent uses."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from agent.app.startup import MAX_DELAY, START_WINDOW, UNDELAYED_STARTS, start_delay
from tests.support.agents.daemon import ROOT

pytestmark = pytest.mark.release


def test_the_first_starts_are_not_delayed() -> None:
    for earlier in range(UNDELAYED_STARTS):
        assert start_delay([0.0] * earlier, now=1.0) == 0


def test_the_delay_doubles_up_to_a_limit() -> None:
    pauses = [start_delay([0.0] * (UNDELAYED_STARTS + more), now=1.0) for more in range(7)]
    assert pauses == [2, 4, 8, 16, MAX_DELAY, MAX_DELAY, MAX_DELAY]


def test_old_starts_do_not_count() -> None:
    assert start_delay([0.0] * 20, now=START_WINDOW) == 0
    assert start_delay([5000.0] * 20, now=100.0) == 0


def test_the_libraries_load_without_rich_and_the_cas_of_the_system() -> None:
    program = """
import os, sys
from agent.app.startup import import_libraries
before = dict(os.environ)
import_libraries()
import aiohttp.connector, agent.app.daemon
print(aiohttp.connector._SSL_CONTEXT_VERIFIED.cert_store_stats()["x509"], "rich" in sys.modules, os.environ == before)
"""
    environment = {**os.environ, "SSL_CERT_FILE": "/etc/ssl/certs/ca-certificates.crt"}
    output = subprocess.check_output([sys.executable, "-c", program], cwd=ROOT, env=environment, text=True)
    assert output.split() == ["0", "False", "True"]
