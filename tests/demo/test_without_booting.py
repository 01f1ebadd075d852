"""`make demo` and `make run` where no head can boot, as a newcomer sees them."""

from pathlib import Path

import pytest

from tests.demo import samples
from tests.demo.make_run import (
    STOPPED,
    assert_no_traces,
    assert_shows_all_jobs,
    on_terminal,
    try_make_demo,
    try_make_run,
)
from tests.support.agents.dev_agent import AS_USER

pytestmark = [pytest.mark.unprivileged, pytest.mark.programs("make", "curl"), pytest.mark.release]


def as_user(*argv: str) -> tuple[str, ...]:
    return (*AS_USER, *argv)


@pytest.mark.etcd
@pytest.mark.bus
def test_the_demo_sends_the_ten_requests_to_a_cluster() -> None:
    output = try_make_demo(as_user)

    assert "needs root. The agent runs with --dev" in output.splitlines()[0]
    assert "head3 dies" in output
    assert "head2 leaves the cluster" in output
    assert_shows_all_jobs(output)
    assert "simulated" in output.partition("2. GET /head/services")[0]
    assert "simulated" in output.partition("answers are right")[2]
    assert "BEGIN CERTIFICATE" not in output
    assert "To see why: cw-headctl services logs" not in output
    assert "make demo FULL=1" in output


@pytest.mark.etcd
@pytest.mark.rare
def test_without_a_bus_the_demo_skips_the_services_and_can_print_whole_answers(tmp_path: Path) -> None:
    for program in Path("/usr/bin").iterdir():
        if program.name != "dbus-daemon":
            (tmp_path / program.name).symlink_to(program)

    output = try_make_demo(lambda *argv: as_user("env", f"PATH={tmp_path}", *argv, "FULL=1"))

    assert output.count("/head/services: skipped") == 2
    assert "dbus-daemon" in output.partition("8 of 10 requests succeeded")[2]
    assert "systemd-away" not in output
    assert "BEGIN CERTIFICATE" in output
    assert "...}" not in output


@pytest.mark.rare
@pytest.mark.bus
def test_each_printed_command_works_on_one_head() -> None:
    _, outputs = try_make_run(wrap=as_user)

    assert "Everything is well." in outputs[0]
    assert "Could not ask" not in outputs[0]
    assert "Starting failed unit again" in outputs[-1]
    assert any(samples.DEAD_UPLOAD in output and "performed" in output for output in outputs)
    assert any(all(name in output for name in samples.UNUSED) for output in outputs)


@pytest.mark.root
@pytest.mark.rare
def test_each_printed_command_works_in_a_cluster_of_root_without_containers() -> None:
    screen, _ = try_make_run("HEADS=3", wrap=lambda *argv: ("setpriv", "--bounding-set=-sys_admin", *argv))

    assert "needs containers" in screen.splitlines()[0]
    assert "power off head3" in screen


@pytest.mark.rare
@pytest.mark.etcd
def test_ctrl_c_ends_the_demo_and_leaves_nothing() -> None:
    with on_terminal(as_user("make", "demo")) as make:
        make.read_until("head3 dies")

    assert STOPPED in make.screen
    assert make.process.returncode != 0
    assert_no_traces(make.screen)


@pytest.mark.parametrize(
    ("argv", "reason"),
    [
        (as_user("make", "test-release"), "Without root, run: make test"),
        (("make", "run", "HEADS=2"), "3 heads or more"),
        (("make", "run", "HEADS=three"), "3 heads or more"),
    ],
)
def test_what_cannot_work_is_the_first_thing_said(argv, reason) -> None:
    with on_terminal(argv) as make:
        make.read_until(None)
        assert make.process.wait() != 0

    assert reason in make.screen.splitlines()[0]
