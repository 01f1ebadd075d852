"""cw-headctl database check and clean."""

from functools import partial

from agent.ctl.client.api import ApiResponse, request
from agent.ctl.client.cleanup_wait import CleanupWait
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.client.progress import show_progress
from agent.ctl.commands.database import maintenance_views as views
from agent.ctl.commands.shared.options import Arguments
from agent.ctl.display.errors import CliError, degraded_if
from agent.ctl.display.result import Result
from agent.database.wire import (
    CHECK_DATABASE,
    CLEAN,
    CLEAN_PROGRESS,
    PLAN_CLEAN,
    CheckResult,
    CleanPlan,
    CleanRequest,
    CleanResult,
)

_CLEAN = "clean the database"
_CLEAN_TIMEOUT = 900.0
"""Seconds for a clean: etcd's members are defragmented one after the other."""


def check_database(arguments: Arguments) -> Result[CheckResult]:
    """Check every record. Degraded if something is wrong."""
    reply = request(arguments.agent, CHECK_DATABASE, doing="check the database")
    check = reply.data
    return Result(check, views.checked, json=reply.raw_data, exit_status=degraded_if(check.total or check.problems))


def clean_database(arguments: Arguments) -> Result[CleanPlan] | Result[CleanResult]:
    """Clean the database as planned. Degraded if some actions, or the file store, were skipped."""
    planned = request(arguments.agent, PLAN_CLEAN, doing=_CLEAN)
    plan = planned.data
    if not plan.actions:
        as_json: dict[str, object] = {**planned.raw_data, "performed": [], "skipped": [], "backup": None}
        status = degraded_if(plan.store_error and not arguments.dry_run)
        return Result(plan, views.nothing_to_clean, json=as_json, exit_status=status, changed=False)
    shown = Result(plan, views.clean_plan, json=planned.raw_data, to_confirm=_identify_actions(plan))
    if arguments.dry_run:
        return shown
    arguments.display.confirm(_CLEAN, shown)
    wait = CleanupWait(arguments.agent, arguments.lock_timeout)
    if arguments.yes:
        reply = _clean_unattended(wait, plan)
    else:
        reply = _clean_confirmed(arguments.agent, wait, plan)
    done = reply.data
    status = degraded_if(done.skipped or done.store_error)
    changed = bool(done.performed or done.backup)
    return Result(done, views.cleaned, json=reply.raw_data, exit_status=status, changed=changed)


def _clean_unattended(wait: CleanupWait, plan: CleanPlan) -> ApiResponse[CleanResult, None]:
    """Perform the plan, or a new one if another cleanup has come in between."""
    replan = partial(_request_clean, CleanRequest())  # Without a digest, the agent plans while it holds the lock.
    try:
        return wait.send(partial(_request_clean, CleanRequest(plan.plan)), retry=replan)
    except CliError as err:
        if err.code != "plan-changed":
            raise
    return wait.send(replan)


def _clean_confirmed(agent: AgentEndpoint, wait: CleanupWait, plan: CleanPlan) -> ApiResponse[CleanResult, None]:
    """Perform the plan, or what other cleanups have left of it. Raises CliError if it has gained an action."""
    while True:  # The plan shrinks in each round, so this ends.
        try:
            return wait.send(partial(_request_clean, CleanRequest(plan.plan)))
        except CliError as err:
            if err.code != "plan-changed":
                raise
            current = request(agent, PLAN_CLEAN, doing=_CLEAN).data
            if not _identify_actions(current) < _identify_actions(plan):
                raise
            plan = current


def _identify_actions(plan: CleanPlan) -> frozenset[tuple[str, str, str]]:
    """Return the actions without their sizes and reasons, which may change after the confirmation."""
    return frozenset((action.action, action.kind, action.target) for action in plan.actions)


def _request_clean(body: CleanRequest, agent: AgentEndpoint) -> ApiResponse[CleanResult, None]:
    with show_progress(agent, CLEAN_PROGRESS, _CLEAN):
        return request(agent, CLEAN, body, doing=_CLEAN, timeout=_CLEAN_TIMEOUT)
