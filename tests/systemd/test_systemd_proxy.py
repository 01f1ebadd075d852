"""Errors of calls to systemd."""

import asyncio
from typing import Any, cast

import pytest

from agent.systemd import dbus_interface
from agent.systemd.bus import CLOSED, NO_REPLY, BusConnection, BusError, pack_values
from agent.systemd.proxy import SystemdProxy

pytestmark = pytest.mark.bus


class RefusingBus:
    """An open connection on which every call fails."""

    closed = False

    def __init__(self, name: str) -> None:
        self._name = name

    def call(self, *_: Any, timeout: float) -> asyncio.Future[Any]:
        """Return a failed call."""
        answered = asyncio.get_running_loop().create_future()
        answered.set_exception(BusError(self._name, f"not within {timeout:g} s"))
        return answered


def reader(name: str) -> SystemdProxy:
    return SystemdProxy(cast("BusConnection", RefusingBus(name)))


async def test_systemd_without_a_bus_name_is_not_on_the_bus() -> None:
    assert not await reader(dbus_interface.NAME_HAS_NO_OWNER).is_on_bus()


@pytest.mark.parametrize("name", [NO_REPLY, CLOSED])
async def test_a_bus_that_does_not_answer_is_an_error(name: str) -> None:
    """Otherwise the agent would wait forever for the signal that systemd has come."""
    with pytest.raises(BusError):
        await reader(name).is_on_bus()


@pytest.mark.parametrize("name", [NO_REPLY, CLOSED])
async def test_the_file_state_is_an_error_if_systemd_does_not_answer(name: str) -> None:
    with pytest.raises(BusError):
        await reader(name).file_state("a.service")


async def test_an_unknown_unit_file_has_no_state() -> None:
    assert await reader("org.freedesktop.systemd1.NoSuchUnit").file_state("a.service") == ""


@pytest.mark.parametrize(("signalled", "since"), [(5, 5), (2**64 - 1, 0)])
def test_a_signalled_time_beyond_the_calendar_is_not_known(signalled: int, since: int) -> None:
    changed = {"ActiveState": pack_values("(s)", "active"), "ActiveEnterTimestamp": pack_values("(t)", signalled)}
    values = {name: value.get_child_value(0) for name, value in changed.items()}
    arguments = pack_values("(sa{sv})", dbus_interface.UNIT_INTERFACE, values)
    change = dbus_interface.parse_properties_changed(dbus_interface.unit_path("a.service"), arguments)
    assert change is not None
    assert change[1]["since"] == since
