"""The finding about a head that comes and goes."""

from __future__ import annotations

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
                "see `{}`. If that shows no crash, check the head's power", command(*_SHOW_JOURNAL, root=True)
            )
        else:
            detail = f"it was lost {count} times in the last hour without announcing a stop"
            todo = Message(
                "run there `{}`. If that shows no crash or pause, check its power and the network between the heads",
                command(*_SHOW_JOURNAL, on=uid, root=True),
            )
        found.append(warning("heads", head_name(uid, self_uid), detail, todo, cause="head-unstable"))
    return found
