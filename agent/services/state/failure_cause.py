"""Why a service has ended: one sentence for the journal, the result of an action, and `services status`. Pure."""

from agent.services.state.unit_status import has_failed_result
from agent.systemd.units import CLEAN_EXIT, Unit

NOT_STARTED = "resources"
"""The result of a service whose program systemd could not start, as when its EnvironmentFile= is missing."""

_RESULTS = {
    "timeout": "timed out",
    "watchdog": "missed its watchdog",
    "oom-kill": "ran out of memory",
    "protocol": "did not report its start as its Type= requires",
    "start-limit-hit": "was started too often",
}
"""Results ($SERVICE_RESULT in systemd.exec(5)) that the exit status does not explain."""


def describe_cause(unit: Unit, exit_description: str) -> str:
    """Say why the last run of a unit has ended. `exit_description` is as in UnitDetails, and may be empty."""
    result = unit.result
    if result == NOT_STARTED:  # An exit status would be that of an earlier run.
        return f"systemd could not start its program ({result})"
    if not has_failed_result(unit):
        if exit_description:
            return f"it ended with {exit_description}"
        return "it ended"
    has_status = exit_description not in ("", CLEAN_EXIT)
    reason = _RESULTS.get(result)
    if reason and has_status:
        return f"it {reason}, and ended with {exit_description} ({result})"
    if reason:
        return f"it {reason} ({result})"
    if has_status:
        return f"it ended with {exit_description} ({result})"
    return f"it failed ({result})"


def summarize_cause(unit: Unit, exit_description: str) -> str:
    """Return the short form of `describe_cause`, which follows the name of the service."""
    if unit.result == NOT_STARTED:
        return "could not be started"
    if reason := _RESULTS.get(unit.result):
        return reason
    if has_failed_result(unit) and exit_description in ("", CLEAN_EXIT):
        return f"ended with the result {unit.result}"
    if exit_description:
        return f"exited with {exit_description.removeprefix('exit ')}"
    return "ended"
