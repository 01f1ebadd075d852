"""The tests' fake systemd, with sample services for one head. Call `prepare_simulation` before importing this."""

import asyncio
import os
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Any

from dbus_fast.errors import DBusFastError

from tests.demo.demo_site import END_WITH_PARENT, TIMEOUT
from tests.demo.dev_services import DevServices
from tests.demo.services import WITHOUT_RESTART
from tests.demo.simulation_setup import SimulationUnavailable, describe_bus_failure
from tests.support.systemd.fake_systemd import FakeSystemd
from tests.support.systemd.private_bus import PrivateBus
from tests.support.systemd.unit_specs import Spec

_DESCRIPTIONS = {
    "clusterware-dhcpd.service": "DHCP for compute nodes",
    f"{WITHOUT_RESTART}.service": "Boot files for compute nodes",
}
_FIRST_PID = 5_000_001
"""Above the kernel's highest PID, so that `kill` with a PID from an answer cannot hit a real process."""


class _UserSystemd(FakeSystemd):
    """Adds the methods with which an agent with --dev enables and disables units."""

    def _call_EnableUnitFiles(self, _: str, names: list[str], *_flags: bool) -> tuple[str, list[Any]]:
        for name in names:
            self.switch(name, "enabled")
        return "ba(sss)", [True, []]

    def _call_DisableUnitFiles(self, _: str, names: list[str], *_flags: bool) -> tuple[str, list[Any]]:
        for name in names:
            self.switch(name, "disabled")
        return "a(sss)", [[]]

    def _call_GetUnitFileLinks(self, _: str, name: str, *_flags: bool) -> tuple[str, list[Any]]:
        return "as", [[]]

    def _call_Reload(self, _: str) -> tuple[str, list[Any]]:
        self.reload()
        return "", []


@contextmanager
def simulate_services(directory: Path) -> Iterator[DevServices]:
    """Run a bus in this new directory, and the fake systemd in a thread. Raises SimulationUnavailable."""
    directory.mkdir()
    bus = PrivateBus(directory)
    systemd = _UserSystemd(bus, first_pid=_FIRST_PID)
    with ExitStack() as stack:
        loop = stack.enter_context(_run_loop())
        try:
            bus.start(launcher=END_WITH_PARENT)
            stack.callback(bus.stop)
            asyncio.run_coroutine_threadsafe(_boot(systemd), loop).result(TIMEOUT)
        except (AssertionError, DBusFastError, EOFError, OSError) as err:
            raise SimulationUnavailable(describe_bus_failure(os.geteuid(), err)) from err
        stack.callback(lambda: asyncio.run_coroutine_threadsafe(_shut_down(systemd), loop).result(TIMEOUT))
        yield DevServices(
            units=tuple(_DESCRIPTIONS),
            kill=lambda unit: loop.call_soon_threadsafe(systemd.kill, unit),
            simulated_bus=bus.address,
        )


@contextmanager
def _run_loop() -> Iterator[asyncio.AbstractEventLoop]:
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()
    try:
        yield loop
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


async def _boot(systemd: FakeSystemd) -> None:
    await systemd.connect()
    for unit, description in _DESCRIPTIONS.items():
        systemd.install(unit, Spec(description=description, reloads=True), "enabled")
        await systemd.ended(systemd.start(unit))


async def _shut_down(systemd: FakeSystemd) -> None:
    with suppress(EOFError, OSError):  # The bus has already ended.
        await systemd.close()
