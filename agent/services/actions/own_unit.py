"""Actions on the agent's own unit. They run after the answer, since a restart ends the connection."""

from collections.abc import Callable

import structlog

from agent.base.disks.disks import Disks
from agent.base.errors import Conflict
from agent.base.text.advice import Message, command
from agent.base.text.service_names import short_name
from agent.config import ConfigError
from agent.services.actions.request import OWN_JOBS
from agent.services.state.unit_status import OWN_UNIT
from agent.services.wire import ActionResult, ActionStatus, ServiceAction

log = structlog.get_logger()


async def require_valid_config(disks: Disks, check_config: Callable[[], object]) -> None:
    """Raise Conflict if the agent could not start with the configuration on disk. `check_config` raises ConfigError."""
    try:
        await disks.store.attempt("check the configuration", check_config)  # It looks at the store.
    except ConfigError as err:
        log.error("Configuration refused", reason=str(err), todo="fix the file, then repeat the request")
        check = command("clusterware-head-agent", "--check-config", root=True)
        raise Conflict(
            Message(
                t"{short_name(OWN_UNIT)} could not start again, because its configuration is wrong. Nothing was "
                t"done. Run on that head: {check}"
            ),
            code="configuration",
        ) from err


def predict_result(action: ServiceAction, *, others_succeeded: bool) -> ActionResult:
    """Return the result of an action on the agent's own unit, before the action runs."""
    if action not in OWN_JOBS:
        return ActionResult(action, ActionStatus.DONE, None, 0.0)
    if others_succeeded:
        return ActionResult(action, ActionStatus.DONE, "it starts after this answer", 0.0, changed=True)
    return ActionResult(action, ActionStatus.SKIPPED, "because an action on another service failed", 0.0)
