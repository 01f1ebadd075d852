"""Metrics of the services."""

from collections.abc import AsyncIterator

from prometheus_client.metrics_core import Metric

from agent.base.text.service_names import short_name
from agent.services.health.checker import HealthChecker
from agent.services.restart.restarter import RestartCount
from agent.services.state.problems import HEALTH_CHECK_FAILED
from agent.services.state.unit_status import is_up
from agent.services.supervisor import Supervisor
from agent.services.wire import ServiceState
from agent.web.metrics.exposition import counter, gauge


async def service_metrics(supervisor: Supervisor, checker: HealthChecker) -> AsyncIterator[Metric]:
    """Yield the states of this head's services, and the counters of the restart policy."""
    await supervisor.table.wait_until_current()
    restarter = supervisor.restarter
    units = {short_name(unit.name): unit for unit in supervisor.units}
    restarts = {name: restarter.restart_counts.get(unit.name, RestartCount()) for name, unit in units.items()}
    checks = {name: checker.state(unit) for name, unit in units.items()}
    states = {name: supervisor.states.assess(unit) for name, unit in units.items()}
    problems = [(name, problem) for name, state in states.items() for problem in state.problems]
    unhealthy = {name for name, problem in problems if problem.cause == HEALTH_CHECK_FAILED}
    if supervisor.problem is None:
        problems += supervisor.states.find_trigger_problems().items()
    # Without systemd, `units` is empty. Then only the state has a series, and it is `unknown`.
    state_series = {}
    for name in map(short_name, supervisor.table.units):
        state = states[name].state if name in states else ServiceState.UNKNOWN
        state_series[name, str(state)] = 1
    yield gauge(
        "service_state",
        "1 for the state of the service, as `cw-headctl services` shows it. Other states have no series.",
        state_series,
        "unit",
        "state",
    )
    yield gauge(
        "service_problem",
        "1 for each problem of a service, or of a socket, timer or path, with the cause and level of its finding.",
        {(name, problem.cause, str(problem.level)): 1 for name, problem in problems},
        "unit",
        "cause",
        "level",
    )
    # It stays 1 in the state no-process, which has its own alert.
    yield gauge("unit_up", "1 if the service is up.", {name: is_up(unit) for name, unit in units.items()}, "unit")
    yield gauge(
        "unit_state",
        "1 for the current ActiveState of the service. Other states have no series.",
        {(name, unit.active_state): 1 for name, unit in units.items()},
        "unit",
        "state",
    )
    yield gauge(
        "unit_enabled",
        "1 if the service is enabled.",
        {name: unit.is_enabled for name, unit in units.items()},
        "unit",
    )
    yield gauge(
        "unit_should_run",
        "1 if the service should be up: it is enabled, not paused, not waiting, and not a finished one-shot.",
        {name: states[name].should_run and not restarter.pauses.reason(unit.name) for name, unit in units.items()},
        "unit",
    )
    yield counter(
        "unit_restarts_total",
        "Restarts of the service by systemd. A manual start resets it to 0.",
        {name: unit.restarts for name, unit in units.items()},
        "unit",
    )
    yield gauge(
        "unit_healing_paused",
        "1 if the service keeps failing and the agent has stopped restarting it for now.",
        {name: restarter.reached_limit(unit.name) for name, unit in units.items()},
        "unit",
    )
    yield counter(
        "unit_healing_starts_total",
        "Restarts of the service by the agent.",
        {name: count.starts for name, count in restarts.items()},
        "unit",
    )
    yield counter(
        "unit_healing_pauses_total",
        "How often the service reached the hourly limit of restarts by the agent.",
        {name: count.limits_reached for name, count in restarts.items()},
        "unit",
    )
    yield gauge(
        "unit_check_failed",
        "1 if the service is up and fails its health check. Services without a health check have no series.",
        {name: name in unhealthy for name, state in checks.items() if state is not None or name in unhealthy},
        "unit",
    )
    yield counter(
        "unit_actions_total",
        "Actions on services by result, including restarts by the agent.",
        supervisor.action_runner.result_counts,
        "action",
        "result",
    )
