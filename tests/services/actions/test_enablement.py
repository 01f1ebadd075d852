"""`enable` and `disable` of units whose links systemd cannot change."""

from __future__ import annotations

import pytest

from agent.services.actions.enablement import UnitFileActions
from agent.services.wire import ServiceAction
from agent.systemd.units import Unit

NAME = "x.service"


class CurrentManager:
    """A manager that can change nothing."""

    async def wait_until_current(self) -> None:
        pass


async def run(action: ServiceAction, unit: Unit) -> str:
    status, _ = await UnitFileActions(CurrentManager(), lambda _: unit, None).run(action, NAME, 1.0)
    return status


@pytest.mark.parametrize(
    ("unit", "enable", "disable"),
    [
        (Unit(NAME, file_state="generated", is_wanted=True), "done", "unsupported"),
        (Unit(NAME, file_state="generated"), "unsupported", "done"),
        (Unit(NAME, file_state="generated", is_init_script=True, is_wanted=True), "done", "unsupported"),
        (Unit(NAME, file_state="generated", is_init_script=True), "unsupported", "done"),
        (Unit(NAME, file_state="transient"), "unsupported", "done"),
        (Unit(NAME, file_state="static"), "unsupported", "unsupported"),
    ],
)
async def test_the_action_is_done_if_the_unit_is_already_as_it_wants(unit: Unit, enable: str, disable: str) -> None:
    assert await run(ServiceAction.ENABLE, unit) == enable
    assert await run(ServiceAction.DISABLE, unit) == disable
