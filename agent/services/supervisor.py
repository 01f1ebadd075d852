"""The services of this head: their current states, actions, and the restart policy."""

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Any

import msgspec
import structlog

from agent.base.clock import Clock
from agent.base.disks.disks import Disks
from agent.base.errors import AgentError
from agent.base.jobs.loops import Loops, run_forever
from agent.base.state_file import PersistentState
from agent.base.text.advice import Message, Text, Worded
from agent.base.text.service_names import find_known_aliases, full_name, short_name
from agent.config import LiveConfig
from agent.config.mode import SystemdAccess
from agent.services.actions import messages, own_unit
from agent.services.actions.request import ActionRequest, parse_request
from agent.services.actions.request_runner import RequestRunner
from agent.services.actions.runner import ActionRunner
from agent.services.journal.exit_log import ExitLog
from agent.services.journal.last_lines import LastLines
from agent.services.permissions import Permissions
from agent.services.restart.incidents import Incidents
from agent.services.restart.policy import DecisionType
from agent.services.restart.restarter import Restarter
from agent.services.saved_state import ALL_SERVICES, SavedStateFile
from agent.services.state.facts import Health
from agent.services.state.unit_status import OWN_UNIT, is_up
from agent.services.table.tracker import StateTracker
from agent.services.table.units import UnitTable
from agent.services.wire import ActionResult, ActionStatus, ServiceAction, ServiceResult
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import (
    JobEnded,
    SystemdDisconnected,
    SystemdSilent,
    TriggersChanged,
    Unit,
    UnitChanged,
    UnitDetails,
    UnitEvent,
    UnitRemoved,
    UnitSnapshot,
)

log = structlog.get_logger()

_INTERVAL = 30.0
"""Seconds between two runs of the restart policy without an event, and between two polls for frozen units."""
_SHUTDOWN_QUERY_TIMEOUT = 2.0
"""Seconds. The head that asks waits 3 s for its whole answer."""


class Supervisor:
    """The coordinator of this folder. It passes systemd's events and the API's requests to the other parts.

    Each part updates its own state:

    - `table` has the units as systemd reports them.
    - `restarter` decides about automatic restarts.
    - `states` makes the row of each service from what the other parts know, and `events` publishes the rows.
    - `_saved` has what survives a restart of the agent, and `_exit_log` logs why a service has ended.
    """

    def __init__(
        self,
        disks: Disks,
        manager: SystemdUnitManager,
        live: LiveConfig,
        loops: Loops,
        clock: Clock,
        check_config: Callable[[], object] = lambda: None,
        *,
        state_file: PersistentState | None = None,
        restart_wanted: Callable[[Unit], bool] = lambda _: False,
        health: Callable[[Unit], Health | None] = lambda _: None,
    ) -> None:
        """`check_config` raises ConfigError if the agent could not start with the configuration on disk.

        `state_file` survives a restart of the agent. `restart_wanted` returns whether a running unit
        needs a restart because it fails its health check. `health` returns the results of a unit's health check.
        """
        self._disks = disks
        self._manager = manager
        self._live = live
        self._check_config = check_config
        self._loops = loops
        self._loop = loops.add("services", _INTERVAL)
        self._saved = SavedStateFile(state_file)
        self._permissions = Permissions(disks, live)
        self._incidents = Incidents()
        self.restarter = Restarter(
            manager,
            live,
            clock,
            self._saved,
            self.unit,
            self._start_restart,
            restart_wanted,
            self._permissions,
            loops.jobs,
            self._incidents,
        )
        self.last_lines = LastLines(manager, user_units=live.mode.systemd is SystemdAccess.USER)
        self.action_runner = ActionRunner(
            manager, self.unit, clock, self._permissions, self.last_lines, self.restarter.has_pending_restart
        )
        self._request_runner = RequestRunner(self.action_runner, live, clock, self._saved, loops.jobs)
        self.table = UnitTable(manager, clock)
        self._units = self.table.units
        self.states = StateTracker(
            self.table, self.restarter, self._permissions, clock, health, self._incidents, self._saved
        )
        self.events = self.states.events
        self._exit_log = ExitLog(
            manager,
            self.last_lines,
            clock,
            loops.jobs,
            self._incidents,
            self.table,
            self.states,
            self.restarter,
            self._request_runner.locks.is_busy,
        )
        self._table_json = b""
        self._table_json_revision = -1
        self._ready = asyncio.Event()
        """Set by the first snapshot, or when it is clear that none will come."""

    @property
    def problem(self) -> Text | None:
        """Why the states are not valid. None if they are."""
        return self.table.problem

    @property
    def table_json(self) -> bytes:
        """All services as a JSON list, cached until the next change. Raises Unavailable."""
        self.table.require_connection(may_be_silent=True)
        if self._table_json_revision != self.events.revision:
            self._table_json = msgspec.json.encode(self.events.services)
            self._table_json_revision = self.events.revision
        return self._table_json

    def unit(self, name: str) -> Unit | None:
        """The state of a unit, by its full name or an alias."""
        return self.table.get(name)

    @property
    def units(self) -> Collection[Unit]:
        """The states of all units. Empty while they are not valid."""
        return self._units.values() if self.problem is None else ()

    async def wait_until_ready(self) -> None:
        """Wait until all units have been read once, or until it is clear that they cannot be read."""
        await self._ready.wait()

    async def run(self) -> None:
        """Follow systemd and apply the restart policy, until cancelled."""
        await self._saved.load()
        self.apply_config()
        try:
            async with self._request_runner.running() as group:
                group.create_task(run_forever(self._manager.run, self._on_event))
                group.create_task(run_forever(self._refresh_all_freezer_states))
                group.create_task(run_forever(self._apply_restart_policy))
                group.create_task(run_forever(self._exit_log.run))
        finally:
            self.restarter.cancel_timer()
            self.states.close()

    def begin_stop(self) -> None:
        """End the wait for running requests. The agent finishes them after its restart."""
        self._request_runner.stopping.set()

    def apply_config(self) -> None:
        """Apply a changed configuration."""
        patterns = self._live.config.services.patterns
        selection = [*map(full_name, patterns), *find_known_aliases(patterns).values()]
        self._manager.select_units(selection, seen_before=self._saved.unit_names)
        self.restarter.run_soon()

    async def parse_request(self, body: Mapping[str, Any]) -> ActionRequest:
        """Parse and check a request for actions. Raises InvalidValue, or Unavailable without systemd."""
        names = await self.table.resolve_names(body.get("services"))
        self.table.require_connection()
        request = parse_request(body, names, self.unit)
        if not request.untyped:
            return request
        # systemd unloads a static unit that does not run.
        details = dict(zip(request.untyped, await asyncio.gather(*map(self.details, request.untyped)), strict=True))

        def find_with_type(name: str) -> Unit | None:
            unit = self.unit(name)
            return replace(unit, type=details[name].type) if unit and name in details else unit

        return parse_request(body, names, find_with_type)

    async def run_actions(self, request: ActionRequest, caller: Text = "") -> list[ServiceResult]:
        """Run the actions of a request. They continue if the client disconnects.

        The agent's own unit only gets a result. Call `run_own_actions` after the answer is sent.
        Raises Unavailable while the agent starts or stops, and Conflict if the agent could not start again.
        """
        if request.own_jobs:
            await own_unit.require_valid_config(self._disks, self._check_config)
        others = [name for name in request.units if name != OWN_UNIT]
        results: dict[str, list[ActionResult]] = {}
        if others:
            results = await self._request_runner.run(request.actions, others)
            self.states.on_actions_done(results, caller)
        if request.includes_agent:
            succeeded = not any(result.result.is_failure for result in chain.from_iterable(results.values()))
            results[OWN_UNIT] = [
                own_unit.predict_result(action, others_succeeded=succeeded) for action in request.actions
            ]
        for name, reason in request.stays_down.items():
            results[name][-1] = messages.add_start_advice(results[name][-1], name, reason)
        for name, reason in request.left_out.items():
            results[name] = [ActionResult(action, ActionStatus.SKIPPED, reason, 0.0) for action in request.actions]
        return [
            self._service_result(name, results[name], left_out=name in request.left_out)
            for name in (*request.units, *request.left_out)
        ]

    def _service_result(self, name: str, results: list[ActionResult], *, left_out: bool) -> ServiceResult:
        self.states.refresh(name)
        row = self.states.service(Unit(name))
        changed = any(result.changed for result in results)
        return ServiceResult(
            row.name,
            row.status,
            results,
            changed,
            left_out,
            row.state,
            row.reason,
            row.command,
            row.reason_steps,
            row.command_steps,
        )

    def run_own_actions(self, actions: Sequence[ServiceAction]) -> None:
        """Restart or reload this agent, in the background."""

        async def act() -> None:
            for action in actions:
                await self.action_runner.run(action, OWN_UNIT, self._live.config.services.timeout)

        self._request_runner.run_in_background("service action", act, short_name(OWN_UNIT))

    async def pause_restarts(self, names: Sequence[str], seconds: float) -> list[str]:
        """Pause the restarts of some services, or of all if `names` is empty. 0 seconds end the pause.

        Without `names`, 0 seconds end every pause. Returns the units that the names mean.

        Raises InvalidValue for an unknown service, and Unavailable if the pause cannot be saved.
        """
        units = await self.table.find_units(names) if names else [ALL_SERVICES]
        before = self.paused_until
        await self.restarter.pauses.pause_units(units, seconds)
        if self.paused_until != before:
            log.info("Restarts paused" if seconds else "Restarts resumed", unit=units, seconds=seconds)
        self.states.refresh()
        self.restarter.on_pause_changed(seconds)
        return units

    @property
    def paused_until(self) -> dict[str, str]:
        """Service -> end of its pause (RFC 3339 UTC). `*` means all services."""
        return self.restarter.pauses.until

    async def details(self, unit: str) -> UnitDetails:
        """Read the details of a unit from systemd. They are empty while it is silent."""
        if self.table.silence:
            return UnitDetails()
        await self.refresh_freezer_states(lambda known: known.name == unit)
        return await self._manager.read_details(unit)

    async def is_shutting_down(self) -> bool:
        """Ask systemd whether the machine shuts down or reboots. False if it does not answer soon."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_SHUTDOWN_QUERY_TIMEOUT):
                return not self.table.silence and await self._manager.is_shutting_down()
        return False

    async def refresh_freezer_states(self, is_wanted: Callable[[Unit], bool]) -> None:
        """Ask systemd whether some of the active units are frozen."""
        if names := [unit.name for unit in self.units if unit.active_state == "active" and is_wanted(unit)]:
            with suppress(AgentError):
                await self._manager.refresh_freezer_states(names)

    async def _refresh_all_freezer_states(self) -> None:
        refresh = partial(self.refresh_freezer_states, lambda _: True)
        await self._loops.run_unwatched("freezer", _INTERVAL, refresh, delay=_INTERVAL)

    async def _apply_restart_policy(self) -> None:
        await self._loops.run_periodically(self._loop, self._run_once, wake=self.restarter.wake)

    async def _run_once(self) -> None:
        if self.table.is_connected:
            try:
                await self.restarter.examine_stops(lambda unit: self.states.assess(unit).should_run)
                await self._permissions.read()
                await self.restarter.run_once(self._units)
            finally:
                self.states.refresh()
                for unit in self._units.values():
                    self.states.watch_slow_stop(unit)

    def _start_restart(self, name: str, cause: str) -> None:
        task = self._request_runner.start_restart(name, partial(self._restart, name, cause))
        # Not in `_restart`: a request can cancel the task before its first step.
        task.add_done_callback(lambda _: self.restarter.on_restart_finished(name))

    async def _restart(self, name: str, cause: str) -> None:
        """Restart a unit, if the policy still decides so after other requests for the unit have ended."""
        try:
            async with self._request_runner.locks.lock(name):
                unit = self._units.get(name)
                if unit is None:
                    return
                decision = await self.restarter.decide(unit, cause)
                if decision.type is not DecisionType.RESTART or self._units.get(name) != unit:
                    return  # The unit has changed meanwhile. The next `run_once` decides again.
                self.restarter.record_restart(name)
                action = ServiceAction.RESTART if is_up(unit) else ServiceAction.START
                timeout = self._live.config.services.timeout
                result = await self.action_runner.run(action, name, timeout, replace=False)
        except AgentError:
            return  # the next `run_once` decides again
        self._on_restart_result(name, action, result)

    def _on_restart_result(self, name: str, action: ServiceAction, result: ActionResult) -> None:
        if result.result is ActionStatus.TIMEOUT:
            self.restarter.on_timeout(name)
        is_skipped_restart = action is ServiceAction.RESTART and result.result is ActionStatus.SKIPPED
        # Programs wait for the result of each restart, also in a crash loop. The back-off keeps these lines rare.
        if result.result is ActionStatus.DONE:
            log.info("Unit started again", unit=name, took=result.took)
        elif not is_skipped_restart:
            self.states.on_restart_failed(name, result)
            reason = Worded(Message.of(result.explanation)) if result.detail else None
            log.warning("Unit could not be started again", unit=name, reason=reason)
        self.states.refresh(name)

    def _on_event(self, event: UnitEvent) -> None:
        """Update the parts, and publish the rows that follow from their new state."""
        self._update_parts(event)
        self.events.on_event(event)

    def _update_parts(self, event: UnitEvent) -> None:
        match event:
            case UnitSnapshot():
                self._on_snapshot(event)
            case TriggersChanged(triggers):
                self.states.on_triggers_changed(triggers)
            case UnitChanged(unit):
                self._update_unit(unit)
            case UnitRemoved(name):
                self._remove_unit(name)
            case SystemdDisconnected():
                self.table.on_disconnected(event)
                self.restarter.on_disconnected()
                if event.todo:  # No snapshot comes until an operator acts, so the start of the agent must not wait.
                    self._ready.set()
            case SystemdSilent():
                self.table.on_silence(event)
                self.states.refresh()
            case JobEnded():
                self._on_job_ended(event)

    def _on_job_ended(self, job: JobEnded) -> None:
        unit = self._units.get(job.unit)
        if unit is not None and job.result == "done" and self.states.is_stop_job(unit):
            self._saved.record_stop(unit)
            self._update_unit(unit)
        self.restarter.on_job_ended(job, unit)

    def _on_snapshot(self, snapshot: UnitSnapshot) -> None:
        self.states.on_snapshot(snapshot.triggers)
        if self._ready.is_set():
            self._replace_units(snapshot.units, is_after_boot=False)
        else:
            self._on_first_snapshot(snapshot)
        self.restarter.run_soon()

    def _on_first_snapshot(self, snapshot: UnitSnapshot) -> None:
        """Continue where the last agent has stopped. Only the time of the boot tells which saved state is valid."""
        is_after_boot = self.restarter.restore(snapshot.booted_at)
        log.info("Services read", units=len(snapshot.units), up=sum(map(is_up, snapshot.units)))
        self._replace_units(snapshot.units, is_after_boot=is_after_boot)
        self._request_runner.resume_interrupted(self._units.get)
        self._ready.set()

    def _replace_units(self, units: Sequence[Unit], *, is_after_boot: bool) -> None:
        has_missed_signals = not self.table.is_connected
        for name in self._units.keys() - {unit.name for unit in units}:
            self._remove_unit(name)
        for unit in units:
            self._update_unit(unit)
        if has_missed_signals:
            self.restarter.on_connected(self._units, is_after_boot=is_after_boot)
        self.table.on_connected()

    def _update_unit(self, reported: Unit) -> None:
        old = self._units.get(reported.name)
        unit = self._saved.restore_parts(self._saved.restore_stopped(reported))
        self.table.put(unit)
        has_daemon_changed = self._saved.record_run(unit)
        if has_daemon_changed or unit.failed_parts or unit.stopped_parts:
            self.restarter.run_soon()  # It saves the state.
        self.states.on_change(old, unit)
        self.restarter.on_change(old, unit)
        self._exit_log.on_change(old, unit)

    def _remove_unit(self, name: str) -> None:
        self.table.remove(name)
        self.restarter.forget(name)
        self._saved.forget(name)
        self.states.forget(name)
        self._exit_log.forget(name)
        log.info("Service vanished", unit=name)
