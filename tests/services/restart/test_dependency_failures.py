"""The search for services that wait for a required unit survives a call to systemd that fails."""

import pytest

from agent.base.errors import AgentError, TimedOut, Unavailable
from agent.services.restart.dependency_failures import DependencyFailures
from agent.services.saved_state import SavedStateFile
from agent.systemd.units import Unit, UnitDetails

pytestmark = pytest.mark.parametrize("error", [TimedOut, Unavailable])

REQUIRED = Unit("db.service", load_state="loaded", active_state="failed")
WAITING = Unit("web.service", load_state="loaded", active_state="inactive", file_state="enabled")
UNITS = {unit.name: unit for unit in (REQUIRED, WAITING)}


class FailsOnce:
    """A systemd whose first answer is an error."""

    def __init__(self, error: type[AgentError], details: UnitDetails) -> None:
        self._errors = [error("systemd does not answer")]
        self._details = details

    async def read_details(self, _name: str) -> UnitDetails:
        if self._errors:
            raise self._errors.pop()
        return self._details


async def search_twice(failures: DependencyFailures, error: type[AgentError]) -> None:
    with pytest.raises(error):
        await failures.find_startable(UNITS)
    await failures.find_startable(UNITS)


async def test_a_service_that_has_never_run_is_found_by_the_next_search(error: type[AgentError]) -> None:
    systemd = FailsOnce(error, UnitDetails(missing_requirements=(REQUIRED.name,), start_attempted=False))
    failures = DependencyFailures(systemd, SavedStateFile(None))
    failures.on_connected(UNITS, is_after_boot=True)
    await search_twice(failures, error)
    assert failures.reason(WAITING.name)


async def test_a_bound_service_is_found_by_the_next_search(error: type[AgentError]) -> None:
    failures = DependencyFailures(FailsOnce(error, UnitDetails(bound_by=(WAITING.name,))), SavedStateFile(None))
    failures.on_change(None, REQUIRED)
    await search_twice(failures, error)
    assert failures.reason(WAITING.name)


async def test_a_mount_without_its_device_is_named_and_not_started(error: type[AgentError]) -> None:
    details = UnitDetails(requires=("-.mount", "srv.mount"), also_starts=("srv.mount",), start_attempted=False)
    failures = DependencyFailures(FailsOnce(error, details), SavedStateFile(None))
    failures.on_connected(UNITS, is_after_boot=True)
    await search_twice(failures, error)
    assert await failures.find_startable(UNITS) == []
    assert failures.reason(WAITING.name) == "a unit that it requires is down: srv.mount"
