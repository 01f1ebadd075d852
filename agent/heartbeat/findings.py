"""The finding about a head that comes and goes."""

from collections.abc import Mapping

from agent.base.text.advice import Message, command
from agent.config.system_files import AGENT_UNIT
from agent.doctor.doctor import DoctorCheckResult
from agent.doctor.finding import Finding, head_name, warning
from agent.heartbeat.losses import LossHistory

UNSTABLE_LOSSES = 3
"""Losses within an hour from which a head is reported. alerts.yml has the same number."""
_SHOW_JOURNAL = ("journalctl", "-u", AGENT_UNIT, "--since=-1h", "-p", "warning")


async def examine_losses(history: LossHistory, self_uid: str) -> DoctorCheckResult:
    """Run the doctor's check."""
    return DoctorCheckResult(check_losses(history.count_recent(), self_uid))


def check_losses(losses: Mapping[str, int], self_uid: str) -> list[Finding]:
    """Report the heads that were often lost. `losses` are those of the last hour, by uid."""
    found = []
    for uid, count in losses.items():
        if count < UNSTABLE_LOSSES:
            continue
        if uid == self_uid:
            detail = f"its agent has started {count} times in the last hour after a crash or a power failure"
            todo = Message(
                t"see `{command(*_SHOW_JOURNAL, root=True)}`. If that shows no crash, check the head's power"
            )
        else:
            detail = f"it was lost {count} times in the last hour without announcing a stop"
            todo = Message(
                t"run there `{command(*_SHOW_JOURNAL, on=uid, root=True)}`. If that shows no crash or pause, check "
                t"its power and the network between the heads"
            )
        found.append(warning("heads", head_name(uid, self_uid), detail, todo, cause="head-unstable"))
    return found
