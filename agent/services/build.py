"""Builds the supervision of services."""

from functools import partial
from pathlib import Path

from agent.base.state_file import JsonStateFile
from agent.config import load
from agent.config.mode import SystemdAccess
from agent.feature import Feature, Runtime
from agent.services.findings import service_checks
from agent.services.health.checker import HealthChecker
from agent.services.health.probe import HealthProbe
from agent.services.journal.streams import JournalStreams
from agent.services.metrics import service_metrics
from agent.services.routes import routes
from agent.services.saved_state import STATE_FILE
from agent.services.supervisor import Supervisor


class Services(Feature, frozen=True, kw_only=True):
    """The services of this head."""

    supervisor: Supervisor
    health_checker: HealthChecker


def build_services(runtime: Runtime, config_path: Path) -> Services:
    """The services need no other feature, so that they are supervised while the database opens."""
    live = runtime.live
    clock = runtime.clock
    # The supervisor and the health checker need each other. The lambdas are first called when both exist.
    supervisor = Supervisor(
        runtime.disks,
        runtime.units,
        live,
        runtime.loops,
        clock,
        partial(load, config_path),
        state_file=JsonStateFile(runtime.disks, live.config.state.directory / STATE_FILE),
        restart_wanted=lambda unit: health_checker.needs_restart(unit),
        health=lambda unit: health_checker.health(unit),
    )
    health_checker: HealthChecker = HealthChecker(
        live,
        HealthProbe(runtime.disks).connect,
        clock,
        runtime.loops.jobs,
        paused=lambda unit: bool(supervisor.restarter.pauses.reason(unit)),
        awaits_client=supervisor.states.awaits_client,
        was_stopped=supervisor.states.was_stopped,
        on_failure=supervisor.restarter.run_soon,
        on_result=supervisor.states.refresh,
    )
    journals = JournalStreams(user_units=live.mode.systemd is SystemdAccess.USER)
    return Services(
        supervisor=supervisor,
        health_checker=health_checker,
        routes=routes(supervisor, health_checker, journals),
        checks=service_checks(supervisor, health_checker, live),
        metrics=[partial(service_metrics, supervisor, health_checker)],
        tasks=[supervisor.run, partial(health_checker.run, supervisor.unit)],
    )
