"""The starts of an agent that crashes are delayed, and a start leaves the defaults of the libraries alone."""

from pathlib import Path

import pytest

from agent.app.startup import MAX_DELAY, START_WINDOW, UNDELAYED_STARTS, start_delay
from tests.support.agents.daemon import configure, started
from tests.support.keys.pki import authority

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


def test_the_default_context_of_aiohttp_trusts_the_cas_of_the_system(tmp_path: Path) -> None:
    program = """
import sys
from agent.__main__ import main
from agent.config.mode import Mode, SystemdAccess
main(mode=Mode(systemd=SystemdAccess.NONE))
from aiohttp.connector import _SSL_CONTEXT_VERIFIED
print("trusted CAs:", len(_SSL_CONTEXT_VERIFIED.get_ca_certs()), file=sys.stderr)
"""
    system_cas = tmp_path / "ca-certificates.crt"
    system_cas.write_text(authority("system").pem)
    with started(configure(tmp_path), program=("-c", program), SSL_CERT_FILE=str(system_cas)) as daemon:
        assert daemon.heard() == {"READY": "1"}, daemon.log
        _, log = daemon.stop()
    assert "trusted CAs: 1\n" in log
