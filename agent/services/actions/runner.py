"""Runs actions on units, and explains their results."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

import structlog

from agent.base.advice import Message, Text
from agent.base.environment import Clock
from agent.base.errors import AgentError, Conflict, DependencyFailed, Forbidden, NotFound, TimedOut
from agent.base.service_names import short_name
from agent.base.wire import steps_of
from agent.services.actions import messages
from agent.services.actions.affected_units import AffectedUnits, Outcome, find_affected, wait_for_outcome
from agent.services.journal.last_lines import LastLines
from agent.services.permissions import Permissions
from agent.services.state.advice import systemctl
from agent.services.state.failure_cause import describe_cause
from agent.services.state.unit_status import has_lost_process, is_up
from agent.services.wire import ActionResult, ActionStatus, ServiceAction
from agent.systemd.unit_manager import SystemdUnitManager
from agent.systemd.units import DISABLED_STATES, Enablement, JobType, Unit, UnitDetails

log = structlog.get_logger()

_JOB_TYPES = {
    ServiceAction.START: JobType.START,
    ServiceAction.STOP: JobType.STOP,
    ServiceAction.RESTART: JobType.RESTART,
    ServiceAction.RELOAD: JobType.RELOAD,
}
_STARTS = (ServiceAction.START, ServiceAction.RESTART)


class _Verdict(NamedTuple):
    status: ActionStatus
    detail: Text
    affected: tuple[str, ...] = ()
    culprits: tuple[str, ...] = ()
    """The other units for which the action has failed, although its own job has succeeded."""


class ActionRunner:
    """Runs actions on units. `find` returns the current state of a unit."""

    def __init__(
        self,
        manager: SystemdUnitManager,
        find: Callable[[str], Unit | None],
        clock: Clock,
        permissions: Permissions,
        last_lines: LastLines,
    ) -> None:
        self._permissions = permissions
        self._last_lines = last_lines
        self._manager = manager
        self._find = find
        self._clock = clock
        self.result_counts: Counter[tuple[ServiceAction, ActionStatus]] = Counter()

    async def run(
        self,
        action: ServiceAction,
        unit: str,
        timeout: float,
        previous: Sequence[ActionResult] = (),
        *,
        replace: bool = True,
    ) -> ActionResult:
        """Run an action. Skip it if one of the `previous` actions on this unit was not done.

        Without `replace`, the action fails if systemd has a conflicting job for the unit.
        """
        failed = next((result for result in previous if result.result is not ActionStatus.DONE), None)
        if failed is not None:
            return ActionResult(action, ActionStatus.SKIPPED, f"because {failed.action} was not done", 0.0)
        started_at = self._clock.monotonic()
        before = await self._observe(action, unit)
        began, has_run = self._clock.now().timestamp(), False
        try:
            verdict = await self._run(action, unit, timeout, replace=replace)
            has_run = True
        except AgentError as err:
            verdict, has_run = self._judge_error(err, unit), isinstance(err, TimedOut)
        status, detail = verdict.status, verdict.detail
        took = round(self._clock.monotonic() - started_at, 3)
        own_status = ActionStatus.DONE if verdict.culprits else status
        changed = _has_changed(action, own_status, before, await self._observe(action, unit))
        journal: tuple[str, ...] = ()
        # Nobody reads the result of a restart by the agent, which is the only one without `replace`.
        if has_run and replace and (changed or status is not ActionStatus.DONE):
            journal = await self._explain(action, verdict, unit, began)
        result = ActionResult(
            action, status, str(detail) or None, took, changed, journal, steps_of(detail), verdict.affected
        )
        self.result_counts[action, status] += 1
        fields = {"action": str(action), "result": str(status), "detail": result.detail, "took": result.took}
        if status is ActionStatus.DONE:
            log.info("Service action", unit=unit, **fields)
        else:
            log.warning("Service action", unit=unit, **fields, journal=journal or None)
        return result

    def _judge_error(self, err: AgentError, unit: str) -> _Verdict:
        match err:
            case TimedOut():
                return _Verdict(ActionStatus.TIMEOUT, err.message)
            case Conflict():
                is_unsupported = err.code == "unsupported"
                return _Verdict(ActionStatus.UNSUPPORTED if is_unsupported else ActionStatus.FAILED, err.message)
            case Forbidden():
                self._permissions.record(unit, is_refused=True)
                return _Verdict(ActionStatus.FAILED, err.message)
            case _:
                return _Verdict(ActionStatus.FAILED, messages.describe_error(err, self._find(unit)))

    async def _explain(self, action: ServiceAction, verdict: _Verdict, unit: str, began: float) -> tuple[str, ...]:
        """What a program has written since `began`, if it has failed, or a service that it requires or has reached."""
        now = self._find(unit)
        has_ended = now is not None and (now.active_state == "failed" or now.sub_state.startswith("auto-restart"))
        has_failed = verdict.status in (ActionStatus.FAILED, ActionStatus.TIMEOUT)
        if action not in _JOB_TYPES or not (has_failed or has_ended):
            return ()
        others = verdict.culprits or (await self._details(unit)).missing_requirements
        return await self._last_lines.after_exit([now or Unit(unit), *filter(None, map(self._find, others))], began)

    async def _observe(self, action: ServiceAction, unit: str) -> Enablement | int | None:
        """What an action can change: the links of a unit file, or `since` of a unit that runs. Otherwise None."""
        if action not in _JOB_TYPES:
            with suppress(AgentError):
                return await self._manager.read_enablement(unit)
            return None
        known = self._find(unit)
        return None if known is None or known.active_state in ("inactive", "failed") else known.since

    async def _run(self, action: ServiceAction, unit: str, timeout: float, *, replace: bool) -> _Verdict:
        if action not in _JOB_TYPES:
            return _Verdict(*await self._enable_or_disable(action, unit, timeout))
        verb, deadline = _JOB_TYPES[action], self._clock.monotonic() + timeout
        try:
            before = await self._manager.read_details(unit)  # the job changes which related units are active
        except (DependencyFailed, NotFound):  # the job fails for the same reason, with a better message
            before = UnitDetails()
        # After a restart by the agent, the restart policy looks at each of the other services by itself.
        affected = await find_affected(self._manager, verb, unit, before) if replace else AffectedUnits(verb)
        if action in _STARTS:
            # Reset the start counter: StartLimitBurst= is no limit for requests.
            with suppress(Forbidden, DependencyFailed):  # as above
                await self._manager.reset_failed(unit, timeout)
        job_result = await self._manager.run_job(verb, unit, timeout, replace=replace)
        self._permissions.record(unit, is_refused=False)
        outcome = Outcome()
        if job_result == "done" and (affected.names or affected.wanted):
            outcome = await wait_for_outcome(self._manager, affected, deadline - self._clock.monotonic(), self._find)
        if fault := await self._find_fault(action, unit, job_result):
            return _Verdict(*fault)
        services = tuple(short_name(name) for name in affected.names if self._find(name))
        if outcome.failure:
            return _Verdict(ActionStatus.FAILED, outcome.failure, services, outcome.culprits)
        effects = await self._describe_effects(action, unit, before, list(affected.running))
        return _Verdict(ActionStatus.DONE, Message.join("; ", filter(None, (effects, outcome.note))), services)

    async def _find_fault(self, action: ServiceAction, unit: str, job_result: str) -> tuple[ActionStatus, Text] | None:
        """Why the unit is not as the action should leave it. systemd may call the job done nevertheless."""
        now = self._find(unit)
        has_ended = now is None or now.has_ended
        has_crashed = now is not None and (now.active_state == "failed" or now.sub_state.startswith("auto-restart"))
        if job_result == "done" and action is not ServiceAction.STOP:
            job_result = "failed" if has_crashed or (action is ServiceAction.RELOAD and has_ended) else "done"
        if job_result != "done":
            status = ActionStatus.TIMEOUT if job_result == "timeout" else ActionStatus.FAILED
            return status, messages.describe_job_failure(action, job_result, now, await self._details(unit))
        if now is None:
            return None
        if action is ServiceAction.STOP and is_up(now):
            return ActionStatus.FAILED, messages.describe_return(await self._details(unit))
        if action in _STARTS and now.active_state == "inactive" and not now.condition_met:
            return ActionStatus.SKIPPED, messages.describe_unmet_conditions(await self._details(unit))
        if action in _STARTS and has_lost_process(now):
            return ActionStatus.FAILED, messages.describe_lost_process(action, unit)
        return None

    async def _describe_effects(self, action: ServiceAction, unit: str, before: UnitDetails, others: list[str]) -> Text:
        if action is not ServiceAction.STOP:
            return messages.describe_start(action, unit, before, others)
        cause = ""
        if (now := self._find(unit)) is not None and now.active_state == "failed":
            cause = describe_cause(now, (await self._details(unit)).exit_description)
        return messages.describe_stop(unit, before, others, cause, await self._list_processes(unit))

    async def _details(self, unit: str) -> UnitDetails:
        """The details of a unit. Empty if systemd does not answer: they only explain a result."""
        try:
            return await self._manager.read_details(unit)
        except AgentError:
            return UnitDetails()

    async def _list_processes(self, unit: str) -> list[int]:
        """The processes of a unit that is stopped. systemd refuses the call if it has unloaded the unit."""
        known = self._find(unit)
        with suppress(AgentError):
            return await self._manager.list_processes(unit) if known is None or known.has_ended else []
        return []

    async def _enable_or_disable(self, action: ServiceAction, unit: str, timeout: float) -> tuple[ActionStatus, Text]:
        """Enable or disable a unit. The new state of its unit file, with its links, decides whether that succeeded."""
        await self._manager.wait_until_current()  # `systemctl daemon-reload` is often the previous command.
        known = self._find(unit)  # None for an instance that does not run
        if known is not None and known.is_init_script:
            if known.is_wanted == (action is ServiceAction.ENABLE):
                return ActionStatus.DONE, ""
            return ActionStatus.UNSUPPORTED, Message(
                "the agent cannot {} an init script. Run: {}", action, systemctl(str(action), unit)
            )
        if known is not None and (why := _CANNOT_ENABLE_REASONS.get(known.file_state)):
            return ActionStatus.UNSUPPORTED, f"cannot {action} it: {why}"
        if action is ServiceAction.ENABLE:
            if known is not None and not known.file_state:
                return ActionStatus.UNSUPPORTED, "cannot enable it: it has no unit file"
            if known is not None and known.file_state.startswith("masked"):
                return ActionStatus.FAILED, messages.describe_masked("cannot enable it", known)
            return _judge_enable(unit, await self._manager.enable(unit, timeout))
        if linked_from := (await self._details(unit)).linked_from:
            return ActionStatus.UNSUPPORTED, messages.describe_linked_unit(unit, linked_from)
        await self._manager.disable(unit, timeout)
        return _judge_disable(unit, await self._manager.read_enablement(unit), (await self._details(unit)).wanted_by)


def _judge_enable(unit: str, state: str) -> tuple[ActionStatus, Text]:
    """Return the result of `enable`, from the state of the unit file after it."""
    if state in ("enabled", "alias", "indirect"):
        return ActionStatus.DONE, ""
    if state in ("static", "linked", "linked-runtime"):
        return ActionStatus.UNSUPPORTED, f"cannot enable it: {_CANNOT_ENABLE_REASONS['static']}"
    return ActionStatus.FAILED, Message(
        "its unit file is still {}. Run: {}", state or "missing", systemctl("enable", unit)
    )


def _judge_disable(unit: str, left: Enablement, wanted_by: Sequence[str]) -> tuple[ActionStatus, Text]:
    """Return the result of `disable`, from what is left after it."""
    if left.state.startswith("masked"):
        if left.links or left.runtime_links:
            return ActionStatus.FAILED, messages.describe_masked_links(unit, left)
        return ActionStatus.DONE, "it stays masked"
    if left.links or left.state == "enabled":
        return ActionStatus.FAILED, Message("it is still enabled. Run: {}", systemctl("disable", unit))
    if left.runtime_links or left.state == "enabled-runtime":
        return ActionStatus.FAILED, Message(
            "it is enabled until the next boot (enabled-runtime), which `disable` does not change. Run: {}",
            systemctl("disable", unit, is_runtime=True),
        )
    if left.state not in DISABLED_STATES:
        return ActionStatus.FAILED, Message("its unit file is {}. Run: {}", left.state, systemctl("disable", unit))
    if targets := [name for name in wanted_by if name.endswith(".target")]:
        return ActionStatus.DONE, f"{', '.join(targets)} still starts it, which `disable` does not change"
    return ActionStatus.DONE, ""


def _has_changed(action: ServiceAction, status: ActionStatus, before: object, after: object) -> bool:
    """Return whether an action changed something, from what `_observe` saw before and after it."""
    if status is ActionStatus.DONE and action in (ServiceAction.RESTART, ServiceAction.RELOAD):
        return True
    if status is ActionStatus.DONE and action is ServiceAction.START:
        return before is None or before != after  # A one-shot has run, although it is down again.
    if action is ServiceAction.RELOAD:
        return (before is None) != (after is None)
    return before != after


_CANNOT_ENABLE_REASONS = {
    "static": "its unit file has no [Install] section",
    "generated": "its unit file is generated, not installed",
    "transient": "it has no unit file of its own",
}
"""Unit file state -> why enable and disable have no effect."""
