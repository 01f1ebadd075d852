"""`enable` and `disable` of units whose file has no links of its own."""

from dataclasses import dataclass

import pytest

from agent.services.actions.enablement import UnitFileActions
from agent.services.wire import ServiceAction
from agent.systemd.units import Unit, UnitDetails

NAME = "web.service"
GENERATED = Unit(NAME, file_state="generated")
SCRIPT = Unit(NAME, file_state="generated", is_init_script=True)


@dataclass
class UnchangingManager:
    """A systemd on which no link changes."""

    wanted_by: dict[str, str]

    async def wait_until_current(self):
        pass

    async def read_details(self, unit):
        return UnitDetails(wanted_by=tuple(self.wanted_by.get(unit, "").split()))

    async def enable(self, unit, timeout):
        return "generated"

    disable = enable


@pytest.mark.parametrize(
    ("unit", "wanted_by", "enable", "disable"),
    [
        (GENERATED, {NAME: "multi-user.target"}, "done", "unsupported"),
        (GENERATED, {NAME: "pod.service", "pod.service": "multi-user.target"}, "done", "unsupported"),
        (GENERATED, {NAME: "pod.service", "pod.service": NAME}, "unsupported", "done"),
        (GENERATED, {}, "unsupported", "done"),
        (SCRIPT, {NAME: "multi-user.target"}, "done", "failed"),
        (SCRIPT, {}, "failed", "done"),
        (Unit(NAME, file_state="transient"), {}, "unsupported", "done"),
        (Unit(NAME, file_state="static"), {}, "unsupported", "unsupported"),
    ],
)
async def test_the_action_is_done_only_if_the_unit_is_as_it_wants(unit, wanted_by, enable, disable):
    actions = UnitFileActions(UnchangingManager(wanted_by), lambda _: unit, None, None)

    assert (await actions.run(ServiceAction.ENABLE, NAME, 1.0))[0] == enable
    assert (await actions.run(ServiceAction.DISABLE, NAME, 1.0))[0] == disable
