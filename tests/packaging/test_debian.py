"""The package on minimal installations of Debian 12 and 13, whichever of them runs the tests."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from agent import __version__
from tests.demo.throwaway import furnish
from tests.support.booted import packages
from tests.support.booted.installing import KEEP, QUIET, active, answering, apt, platform, state
from tests.support.heads import Head, Heads
from tests.support.heads.head import UNIT, wait_for

pytestmark = pytest.mark.release

SERVICE = "clusterware-dhcpd"


@contextmanager
def installed(release: int) -> Iterator[tuple[Heads, Head]]:
    """A booted head of that release of Debian, on which the package was just installed."""
    with Heads(installed=False, system=Path(f"build/debian-{release}")) as heads:
        head = heads.boot(f"debian{release}")
        platform(head, f"[files]\nroot = {head.store}\nmin_age = 1s\n")
        apt(head, packages.current(), *KEEP)
        furnish(head)
        yield heads, head


def use(head: Head) -> None:
    """Do with the agent what an operator does."""
    assert (state(head)[0], active(head), answering(head)) == ("ii", ["active"] * 2, __version__)
    wait_for(lambda: SERVICE in head.run("cw-headctl", "services", check=False).stdout, "the service to be seen")
    for action, found in (("stop", "inactive"), ("start", "active")):
        head.run("cw-headctl", "services", action, SERVICE)
        assert head.systemctl("is-active", SERVICE, check=False) == found
    head.write(f"{head.store}/old.iso", "x")
    wait_for(lambda: "old.iso" in head.run("cw-headctl", "files", "unused").stderr, "it to be listed as the site's")
    head.systemctl("restart", UNIT)
    assert answering(head) == __version__
    doctor = head.run("cw-headctl", "doctor", check=False)
    assert doctor.returncode == 0, doctor.stdout


def test_the_package_works_on_debian_13() -> None:
    with installed(13) as (_, head):
        use(head)
        assert not list(head.path("/usr/bin").glob("python*"))


@pytest.mark.timeout(900)
@pytest.mark.rare
def test_an_upgrade_from_debian_12_to_13_keeps_the_agent() -> None:
    """The new release has other libraries, and some of their packages have other names."""
    with installed(12) as (heads, head):
        use(head)

        upgrade = head.run(*QUIET, "apt-get", "full-upgrade", "--yes", "--no-install-recommends", *KEEP, timeout=600)

        assert "13" in head.path("/etc/debian_version").read_text(), upgrade.stdout
        head.run(*QUIET, "apt-get", "autoremove", "--yes", timeout=300)
        use(head)
        heads.power_off(head)
        heads.power_on(head)
        wait_for(lambda: active(head) == ["active"] * 2, "both units")
        use(head)
