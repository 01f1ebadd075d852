"""Restarts services on one head after the other, each when they are ready on the heads before it."""

from agent.base.text.advice import Message
from agent.ctl.client.service_decoding import to_results
from agent.ctl.client.voter_wait import wait_for_other_voters
from agent.ctl.commands.services.logged_errors import request_errors
from agent.ctl.commands.services.rolling import views
from agent.ctl.commands.services.rolling.plan import plan_restart
from agent.ctl.commands.services.rolling.readiness import ReadinessWatch
from agent.ctl.commands.services.rolling.results import HeadPlan, HeadRestart, RestartState, RollingPlan, RollingRestart
from agent.ctl.commands.services.standbys import restart_except_standbys
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, ExitStatus, degraded_if
from agent.ctl.display.output import eprint, print_error
from agent.ctl.display.result import Result
from agent.services.wire import Service, ServiceResult

DEFAULT_WAIT = 120.0
"""Seconds. It is longer than the default `start_period` of a health check."""
ROLLING_SETTLE = 5.0


def restart_rolling(arguments: Arguments) -> Result[RollingRestart]:
    """Look at all heads, ask, and restart the services until one head fails. Raises CliError before any change."""
    plan = plan_restart(arguments.agent, arguments.service)
    arguments.display.confirm("restart on all heads", Result(plan, views.rolling_plan, json=None))
    outcome = _Restarter(arguments, plan).run()
    return Result(
        outcome,
        views.rolling_outcome,
        json={head.plan.uid: _to_json(head) for head in outcome.heads},
        exit_status=_decide_status(outcome),
        changed=any(head.changed for head in outcome.heads),
        is_keyed=True,
    )


class _Restarter:
    """Carries out a confirmed plan."""

    def __init__(self, arguments: Arguments, plan: RollingPlan) -> None:
        self._agent = arguments.agent
        self._timeout = DEFAULT_WAIT if arguments.wait is None else arguments.wait
        self._settle = ROLLING_SETTLE if arguments.settle is None else arguments.settle
        self._had_quorum = plan.had_quorum
        self._progress = RollingRestart([_initial_progress(head) for head in plan.heads])
        self._watches: dict[str, ReadinessWatch] = {}
        """For each head that has restarted something, by uid."""

    def run(self) -> RollingRestart:
        """Restart the heads in turn, until one fails."""
        waiting = self._progress.select(RestartState.UNTOUCHED)
        while waiting and not self._progress.first_failed:
            head = waiting.pop(0)
            if head.plan.services.selected:  # Otherwise its turn only confirms that it skips them.
                eprint(f"{head.plan.label}: restarting {', '.join(head.plan.services.names_to_restart)}")
            try:
                self._restart(head)
                if head.state is not RestartState.FAILED:
                    self._recheck_others(head)
            except CliError as err:
                head.fail(err.message)
            except KeyboardInterrupt:
                untouched = views.join_labels(waiting) or "no head"
                print_error(f"interrupted at {head.plan.label}. Not touched: {untouched}")
                raise
        if failed := self._progress.first_failed:
            for head in waiting:
                head.detail = f"{failed.plan.label} failed before its turn"
        return self._progress

    def _restart(self, head: HeadRestart) -> None:
        """Restart the services of one head, and wait until they are ready. Raises CliError."""
        before = head.plan.services.before
        restarted = []
        notes = []
        results = self._request_restart(head)
        for service in results:
            step = service.actions[0]
            note = Message(t"{service.name}: {step.explanation or step.result}")
            if _has_failed(service, before.get(service.name)):
                head.fail(note, service.name, step.journal, lacks_cause=step.journal_lacks_cause)
                return
            if step.detail:
                notes.append(note)
            if step.result == "done":
                restarted += [service.name, *step.affected]
        head.detail = Message.join("; ", notes)
        if not restarted:
            head.state = RestartState.SKIPPED
            return
        self._watches[head.plan.uid] = ReadinessWatch(head.plan.agent, {name: before.get(name) for name in restarted})
        self._wait_until_ready(head, self._settle)
        for service in results:
            if head.state is RestartState.READY and service.name in restarted:
                head.errors |= request_errors(head.plan.agent, service)

    def _request_restart(self, head: HeadRestart) -> list[ServiceResult]:
        plan = head.plan
        if plan.services.includes_etcd:  # The other voters must keep the quorum meanwhile.
            wait_for_other_voters(self._agent, self._timeout, plan.uid, had_quorum=self._had_quorum)
        answer = restart_except_standbys(plan.agent, plan.services.names, plan.services, "restart")
        results = to_results(answer.raw_results)
        head.services = answer.services
        head.results = results
        head.raw_results = answer.raw_results
        head.changed = any(service.changed for service in results)
        return results

    def _recheck_others(self, latest: HeadRestart) -> None:
        """Check that the earlier heads are still ready. A service may end long after its start."""
        for head in self._progress.select(RestartState.READY):
            if head is not latest:
                self._wait_until_ready(head, settle=0.0)

    def _wait_until_ready(self, head: HeadRestart, settle: float) -> None:
        if problem := self._watches[head.plan.uid].wait(timeout=self._timeout, settle=settle):
            detail = Message(t"{problem.name} is not ready: {problem.reason}")
            head.fail(detail, problem.name, problem.journal, lacks_cause=problem.journal_lacks_cause)
        else:
            head.state = RestartState.READY


def _initial_progress(plan: HeadPlan) -> HeadRestart:
    if plan.skip_reason:
        return HeadRestart(plan, RestartState.SKIPPED, plan.skip_reason.value)
    return HeadRestart(plan)


def _has_failed(service: ServiceResult, before: Service | None) -> bool:
    """Return whether the restart of a service has failed. A skipped one counts only if the service was running."""
    if service.left_out:
        return False
    result = service.actions[0].result
    if result == "skipped":
        return before is not None and before.status == "up"
    return result.is_failure


def _decide_status(outcome: RollingRestart) -> ExitStatus:
    if outcome.first_failed:
        return ExitStatus.FAILED
    needs_attention = any(head.plan.needs_attention for head in outcome.heads)
    return degraded_if(needs_attention or outcome.unrestarted or not outcome.select(RestartState.READY))


def _to_json(head: HeadRestart) -> dict[str, object]:
    """Return the entry of a head, with the fields of every command with --all-heads."""
    is_ok = head.state in (RestartState.READY, RestartState.SKIPPED)
    detail_key = "detail" if is_ok else "error"
    return {
        "ok": is_ok,
        "result": head.state,
        "changed": head.changed,
        "data": head.raw_results,
        detail_key: str(head.detail) or None,
    }
