"""`make demo` and `make test` as root in a default Docker container, and `make demo` on RHEL 9."""

import re
import subprocess

import pytest

from tests.demo.make_run import assert_shows_all_jobs
from tests.support.booted import rhel
from tests.support.heads.layers import CHECKOUT

pytestmark = [pytest.mark.release, pytest.mark.root]

SENSITIVE_TESTS = (
    "tests/test_specification.py",
    "tests/cluster/etcd_member/test_child.py",
    "tests/cluster/etcd_member/test_copy_scratch.py",
    "tests/cluster/etcd_member/test_member_checks.py",
    "tests/cluster/lifecycle/test_diverged_member_backup.py",
    "tests/ctl/commands/services/test_services.py",
    "tests/packaging/test_dnf_install_missing.py",
)
"""They need leases, an etcd, or to run their own scripts. `make test-rare` runs all quick tests in the container."""


def make_in_container(*arguments):
    argv = ["tests/in-debian", "container", "build/debian-13", "make", *arguments]
    done = subprocess.run(argv, cwd=CHECKOUT, input="", capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout[-6000:] + done.stderr
    return done.stdout


@pytest.mark.rare
@pytest.mark.fetched("debian-13")
def test_the_demo_gives_ten_right_answers_in_a_container():
    assert_shows_all_jobs(make_in_container("demo"))


@pytest.mark.fetched("debian-13")
def test_a_container_leaves_out_none_of_the_tests_that_it_can_run():
    tests = " ".join(SENSITIVE_TESTS)

    output = make_in_container("--assume-old=quick-setup", "test", f"TESTS=-m 'not release' {tests}")

    assert re.search(r"(?m)^\d+ passed", output)
    assert "Left out" not in output


@pytest.mark.rare
@pytest.mark.fetched("rhel-9")
def test_on_rhel_9_the_demo_installs_and_builds_what_the_services_need(tmp_path):
    output = rhel.run_make(tmp_path, "demo")

    assert {"gobject-introspection-devel", "dbus-daemon"} <= set((tmp_path / "dnf.log").read_text().split())
    assert "Starting failed unit again" in output
    assert "9 of 10 requests succeeded" in output
    assert "docs/reference/supported-systems.md" in output
