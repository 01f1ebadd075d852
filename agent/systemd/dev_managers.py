"""The service managers of --dev: the user's own systemd, the system's without changes, or none."""

import asyncio
from collections.abc import Callable
from typing import Any, override

from agent.base.errors import Forbidden
from agent.base.text.advice import Message, command
from agent.config.mode import SystemdAccess
from agent.systemd.proxy import SystemdProxy
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import SystemdDisconnected, UnitEvent

NO_SYSTEMD = "there is no systemd on this machine"
SIMULATION_HINT = Message(t"for simulated services, run in a checkout: {command('make', 'run')}")
READ_ONLY = "with --dev, the agent only shows the system's units"


class UserUnitManager(SystemdUnitManager):
    """A user may change the files of their own units, so no helper unit is needed."""

    @override
    async def _run_helper(self, doing: str, word: str, unit: str, timeout: float) -> str:
        async def change(systemd: SystemdProxy) -> str:
            runtime = force = False
            if word == "enable":
                await systemd.call_manager("EnableUnitFiles", "(asbb)", [unit], runtime, force, timeout=timeout)
            else:
                await systemd.call_manager("DisableUnitFiles", "(asb)", [unit], runtime, timeout=timeout)
            await systemd.call_manager("Reload", timeout=timeout)
            return await systemd.file_state(unit)

        state = await self._query(doing, change)
        await self.wait_until_current()
        self._tracker.apply_change(unit, {"file_state": state})
        return state


class ReadOnlyUnitManager(SystemdUnitManager):
    """Refuses every change, also for root."""

    @override
    async def _call_manager(self, doing: str, method: str, signature: str, *arguments: Any, timeout: float) -> Any:
        raise Forbidden(f"cannot {doing}: {READ_ONLY}", code="not-allowed")


class AbsentUnitManager(SystemdUnitManager):
    """Connects to no bus."""

    @override
    async def run(self, on_event: Callable[[UnitEvent], None]) -> None:
        on_event(SystemdDisconnected(NO_SYSTEMD, SIMULATION_HINT))
        await asyncio.Event().wait()


UNIT_MANAGERS: dict[SystemdAccess, type[SystemdUnitManager]] = {
    SystemdAccess.SYSTEM: SystemdUnitManager,
    SystemdAccess.USER: UserUnitManager,
    SystemdAccess.READ_ONLY: ReadOnlyUnitManager,
    SystemdAccess.NONE: AbsentUnitManager,
}
