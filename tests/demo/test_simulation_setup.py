"""What the demo says if it cannot simulate the services."""

import pytest

from tests.demo.simulation_setup import describe_bus_failure


@pytest.mark.parametrize(
    ("uid", "err", "needs"),
    [
        (7654321, AssertionError(), "a user with a name: dbus-daemon refuses uid 7654321, which is not in /etc/passwd"),
        (0, AssertionError(), "a working dbus-daemon: it does not answer"),
        (0, OSError("no space"), "a working dbus-daemon: no space"),
    ],
)
def test_a_failed_bus_is_explained_in_words(uid: int, err: Exception, needs: str) -> None:
    assert describe_bus_failure(uid, err) == needs
