"""Test services for the fake and for a real systemd."""

from dataclasses import dataclass
from enum import StrEnum

MAY_FINISH_START = "/run/may-finish-start"
"""The file for which a slow service waits on a real systemd."""


class Behaviour(StrEnum):
    """The behaviour of a service."""

    STEADY = "steady"
    """Runs until systemd stops it."""
    SLOW = "slow"
    """Starts until the test lets it finish."""
    CRASHING = "crashing"
    """Fails at once. systemd gives up after the third start."""
    SULKING = "sulking"
    """Stops with an error."""
    STUBBORN = "stubborn"
    """Ignores the stop. A real systemd kills it after a second, the fake when the test lets it."""
    ONE_SHOT = "one-shot"
    """Ends at once, and stays active."""


@dataclass(frozen=True)
class Spec:
    """A service unit file."""

    behaviour: Behaviour = Behaviour.STEADY
    description: str = "A service to test with"
    install: bool = True
    reloads: bool = False
    alias: str = ""
    part_of: str = ""
    binds_to: str = ""
    requires: str = ""
    wants: str = ""
    upholds: str = ""
    after: str = ""
    refuses_stop: bool = False

    @property
    def dependencies(self) -> dict[str, str]:
        """The settings that name other units."""
        return {
            "PartOf": self.part_of,
            "BindsTo": self.binds_to,
            "Requires": self.requires,
            "Wants": self.wants,
            "Upholds": self.upholds,
            "After": self.after,
        }

    def text(self) -> str:
        """The unit file."""
        unit, service = [f"Description={self.description}"], list(_SERVICE[self.behaviour])
        if self.behaviour is Behaviour.CRASHING:
            unit += ["StartLimitIntervalSec=1h", "StartLimitBurst=3"]
        unit += [f"{name}={units}" for name, units in self.dependencies.items() if units]
        if self.refuses_stop:
            unit.append("RefuseManualStop=yes")
        if self.reloads:
            service.append("ExecReload=/bin/true")
        lines = ["[Unit]", *unit, "[Service]", *service]
        if self.install:
            lines += ["[Install]", "WantedBy=multi-user.target"]
            lines += [f"Alias={self.alias}"] if self.alias else []
        return "\n".join(lines) + "\n"


_LOOP = "while :; do sleep 0.05; done"
_SERVICE = {
    Behaviour.STEADY: ["ExecStart=/bin/sleep infinity"],
    Behaviour.ONE_SHOT: ["Type=oneshot", "RemainAfterExit=yes", "ExecStart=/bin/true"],
    Behaviour.SLOW: [
        "Type=notify",
        "NotifyAccess=all",
        f'ExecStart=/bin/sh -c "until rm {MAY_FINISH_START}; do sleep 0.05; done; systemd-notify --ready; {_LOOP}"',
        "StandardError=null",
    ],
    Behaviour.CRASHING: ["ExecStart=/bin/false", "Restart=on-failure", "RestartSec=10ms"],
    Behaviour.SULKING: [
        "Type=notify",
        "NotifyAccess=all",
        f"ExecStart=/bin/sh -c \"trap 'exit 3' TERM; systemd-notify --ready; {_LOOP}\"",
    ],
    Behaviour.STUBBORN: [
        "Type=notify",
        "NotifyAccess=all",
        f'ExecStart=/bin/sh -c "trap : TERM; systemd-notify --ready; {_LOOP}"',
        "TimeoutStopSec=1",
    ],
}
