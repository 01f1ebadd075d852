"""The contract of `SystemdUnitManager` for single units. Subclass it with a `world` fixture."""

import asyncio

import pytest

from agent.base.errors import DependencyFailed
from agent.systemd.units import JobType
from tests.contracts.unit_manager import INSTANCE, ONE, TEMPLATE, TIMEOUT, ManagerFixture, RunningManager, World
from tests.support.systemd.unit_specs import Behaviour, Spec


class UnitDetailsContract(ManagerFixture):
    """Details and names of units, and conflicting jobs."""

    async def test_a_conflicting_job_fails_without_replace(self, running: RunningManager, world: World) -> None:
        await world.install("clusterware-t-stubborn.service", Spec(Behaviour.STUBBORN))
        await world.reload()
        await running.manager.run_job(JobType.START, "clusterware-t-stubborn.service", TIMEOUT)
        stopping = asyncio.create_task(running.manager.run_job(JobType.STOP, "clusterware-t-stubborn.service", TIMEOUT))
        await running.recorder.state("clusterware-t-stubborn.service", "deactivating")
        with pytest.raises(DependencyFailed):
            await running.manager.run_job(JobType.START, "clusterware-t-stubborn.service", TIMEOUT, replace=False)
        await world.finish_stop()
        assert await stopping == "done"

    async def test_names_of_unloaded_services_are_resolved(self, running: RunningManager, world: World) -> None:
        await world.install(TEMPLATE, Spec())
        await world.install("clusterware-t-new.service", Spec())
        names = [
            INSTANCE,
            "clusterware-t-new.service",
            "clusterware-t-nowhere.service",
            TEMPLATE,
            "foreign.service",
            "",
        ]
        assert await running.manager.resolve_names(names) == {
            name: name for name in (INSTANCE, "clusterware-t-new.service")
        }

    async def test_details_contain_the_exit_of_a_service(self, running: RunningManager, world: World) -> None:
        await running.manager.run_job(JobType.START, ONE, TIMEOUT)
        await world.kill(ONE)
        await running.recorder.state(ONE, "failed")
        details = await running.manager.read_details(ONE)
        assert (
            details.exit_description,
            details.conflicts,
            details.missing_requirements,
            details.needs_daemon_reload,
        ) == ("signal KILL", (), (), False)
        assert 0 < details.active_enter_time < details.active_exit_time <= details.inactive_enter_time

    async def test_a_service_is_wanted_while_a_unit_that_wants_it_is_active(
        self, running: RunningManager, world: World
    ) -> None:
        member, group = "clusterware-t-member.service", "clusterware-t-group.service"
        await world.install(member, Spec(install=False))
        await world.install(group, Spec(wants=member))
        await world.reload()
        await running.manager.run_job(JobType.START, group, TIMEOUT)
        assert (await running.manager.read_details(member)).is_wanted
        await running.manager.run_job(JobType.STOP, group, TIMEOUT)
        assert not (await running.manager.read_details(member)).is_wanted

    async def test_the_system_runs(self, running: RunningManager) -> None:
        assert await running.manager.system_state() in ("running", "degraded", "starting")
