"""`make demo` and `make run` as a newcomer sees them: on booted heads, and on a machine that systemd runs."""

import subprocess
from collections.abc import Iterator

import pytest

from tests.demo import samples
from tests.demo.make_run import assert_shows_all_jobs, try_make_demo, try_make_run
from tests.support.agents.dev_agent import READ_ALL
from tests.support.heads import Head, Heads
from tests.support.heads.layers import BUILDERS_PYTHON, CHECKOUT

pytestmark = pytest.mark.release

UID = 4321
TRACES = (
    "/usr/sbin/clusterware-head-agent",
    "/usr/lib/clusterware-head-agent",
    "/usr/lib/systemd/system/clusterware-head-agent.service",
    "/etc/clusterware-head-agent",
    "/etc/systemd/system/clusterware-head-agent.service.d",
    "/etc/systemd/system/clusterware-head-agent-etcd.service.d",
    "/etc/polkit-1/rules.d/60-clusterware-head-agent.rules",
    "/var/lib/clusterware-head-agent",
    "/run/clusterware-head-agent.sock",
)


@pytest.fixture(scope="module")
def machine() -> Iterator[Head]:
    """A machine that systemd runs and that has never had an agent."""
    with Heads(installed=False) as heads:
        yield heads.boot("machine", shared=[CHECKOUT, BUILDERS_PYTHON])


def test_the_demo_shows_everything_on_booted_heads() -> None:
    output = try_make_demo()

    assert "--dev" not in output
    assert "cannot show" not in output
    assert "simulated" not in output
    assert_shows_all_jobs(output)


@pytest.mark.rare
def test_each_printed_command_works_in_a_cluster_of_booted_heads() -> None:
    """One head is switched off, reported, removed, and joins again. Another one leaves."""
    screen, outputs = try_make_run("HEADS=3")

    assert "--dev" not in screen
    assert any(all(name in output for name in samples.UNUSED) for output in outputs)
    assert "head3" in outputs[-1]
    assert "head2" not in outputs[-1]


@pytest.mark.rare
def test_the_demo_of_a_user_touches_only_its_two_sample_units(machine: Head) -> None:
    def as_user(*argv: str) -> list[str]:
        user = ("setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups", *READ_ALL)
        return machine.argv(*user, "env", "HOME=/home/ann", f"XDG_RUNTIME_DIR=/run/user/{UID}", *argv)

    def list_units() -> str:
        script = "systemctl --user show -p MainPID mine; systemctl --user list-unit-files; find ~ -name 'cw-demo*'"
        return subprocess.run(as_user("sh", "-ec", script), capture_output=True, text=True, check=True).stdout

    machine.run("useradd", "--create-home", f"--uid={UID}", "ann")
    drop_in = f"/etc/systemd/system/user@{UID}.service.d/runtime.conf"
    machine.write(drop_in, f"[Service]\nEnvironment=XDG_RUNTIME_DIR=/run/user/{UID}\n")
    machine.systemctl("daemon-reload")
    machine.systemctl("start", f"user@{UID}")
    subprocess.run(as_user("systemd-run", "--user", "--unit=mine", "sleep", "infinity"), check=True)
    before = list_units()

    output = try_make_demo(as_user)

    assert "cannot show" not in output
    assert "simulated" not in output
    assert_shows_all_jobs(output)
    assert '"mine"' not in output
    assert list_units() == before


@pytest.mark.rare
def test_it_works_on_a_machine_that_systemd_runs_and_leaves_nothing(machine: Head) -> None:
    before = _traces(machine)

    try_make_run(wrap=machine.argv)

    assert _traces(machine) == before


def _traces(machine: Head) -> dict[str, str]:
    """Return the users, files and stores that an agent could leave behind."""
    found = {path: machine.path(path).read_text() for path in ("/etc/passwd", "/etc/group")}
    places = [*TRACES, *(str(p) for p in machine.path("/srv").iterdir())]
    return found | {path: machine.run("find", path, check=False).stdout for path in places}
