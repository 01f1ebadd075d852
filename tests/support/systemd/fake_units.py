"""The unit files and units of the fake systemd."""

import re
import time
from dataclasses import dataclass, field

from dbus_fast import Variant

from tests.support.systemd.unit_specs import Behaviour, Spec

UNIT, SERVICE = "org.freedesktop.systemd1.Unit", "org.freedesktop.systemd1.Service"


def now() -> int:
    """The time in microseconds."""
    return time.time_ns() // 1000


@dataclass
class UnitFile:
    """A unit file and its state (systemctl list-unit-files)."""

    spec: Spec
    state: str
    alias_of: str = ""
    instance: bool = False
    """True for an enabled instance, which has no file."""


@dataclass
class FakeUnit:
    """A loaded unit."""

    name: str
    spec: Spec = field(default_factory=Spec)
    load_state: str = "not-found"
    active_state: str = "inactive"
    sub_state: str = "dead"
    pid: int = 0
    restarts: int = 0
    starts: int = 0
    result: str = "success"
    job: int = 0
    job_method: str = ""
    since: dict[str, int] = field(default_factory=dict)
    main_start: int = 0
    main_exit: int = 0
    skipped_at: int = 0
    """When a condition prevented its start."""

    @property
    def path(self) -> str:
        """Its object path."""
        escaped = re.sub(r"[^A-Za-z0-9]", lambda char: f"_{ord(char[0]):02x}", self.name)
        return f"/org/freedesktop/systemd1/unit/{escaped}"

    def apply(self, file: UnitFile | None) -> None:
        """Apply a unit file."""
        if file is None:
            self.load_state = "not-found"
            return
        self.spec = file.spec
        self.load_state = "masked" if file.state == "masked" else "loaded"

    def enter(self, active_state: str, sub_state: str) -> None:
        """Change the state and its timestamps."""
        if active_state != self.active_state:
            left = {"active": "ActiveExit", "inactive": "InactiveExit", "failed": "InactiveExit"}.get(self.active_state)
            entered = {"active": "ActiveEnter", "inactive": "InactiveEnter", "failed": "InactiveEnter"}
            is_reset = (self.active_state, active_state) == ("failed", "inactive")
            names = () if is_reset else (left, entered.get(active_state))
            self.since |= dict.fromkeys(("StateChange", *filter(None, names)), now())
        self.active_state, self.sub_state = active_state, sub_state

    def row(self) -> list[object]:
        """The row of ListUnits."""
        job_path = f"/org/freedesktop/systemd1/job/{self.job}" if self.job else "/"
        description = self.spec.description if self.load_state == "loaded" else self.name
        state = [self.load_state, self.active_state, self.sub_state]
        job_type = self.job_method.removesuffix("Unit").lower() if self.job else ""
        return [self.name, description, *state, "", self.path, self.job, job_type, job_path]

    def properties(self) -> dict[str, Variant]:
        """All properties by name."""
        times = {f"{n}Timestamp": Variant("t", self.since.get(n, 0)) for n in _TIMES}
        return {
            **times,
            **{f"{name}Monotonic": value for name, value in times.items()},
            "LoadState": Variant("s", self.load_state),
            "ActiveState": Variant("s", self.active_state),
            "SubState": Variant("s", self.sub_state),
            "Job": Variant("(uo)", [self.job, f"/org/freedesktop/systemd1/job/{self.job}" if self.job else "/"]),
            "MainPID": Variant("u", self.pid),
            "FreezerState": Variant("s", "running"),
            "ReloadResult": Variant("s", "success"),
            "NRestarts": Variant("u", self.restarts),
            "Result": Variant("s", self.result),
            "ExecMainCode": Variant("i", 2 if self.result == "signal" else 1 if self.main_exit else 0),
            "ExecMainStatus": Variant("i", {"signal": 9, "exit-code": 1}.get(self.result, 0)),
            "Type": Variant("s", "oneshot" if self.spec.behaviour is Behaviour.ONE_SHOT else "simple"),
            "ConditionTimestamp": Variant("t", self.skipped_at or self.since.get("InactiveExit", 0)),
            "ConditionTimestampMonotonic": Variant("t", self.skipped_at or self.since.get("InactiveExit", 0)),
            "ConditionResult": Variant("b", not self.skipped_at),
            "Conditions": Variant(
                "a(sbbsi)", [["ConditionPathExists", False, False, "/late", -1]] if self.skipped_at else []
            ),
            **{name: Variant("as", units.split()) for name, units in self.spec.dependencies.items()},
            "Before": Variant("as", []),
            "Requisite": Variant("as", []),
            "Triggers": Variant("as", []),
            "StateChangeTimestampMonotonic": Variant("t", max(self.since.values(), default=0)),
            "ExecReload": Variant("a(sasbttttuii)", []),
            "RefuseManualStart": Variant("b", False),  # noqa: FBT003  a value, no switch
            "RefuseManualStop": Variant("b", self.spec.refuses_stop),
            "RemainAfterExit": Variant("b", self.spec.behaviour is Behaviour.ONE_SHOT),
            "RuntimeMaxUSec": Variant("t", 2**64 - 1),
            "ExecMainStartTimestampMonotonic": Variant("t", self.main_start),
            "ExecMainExitTimestampMonotonic": Variant("t", self.main_exit),
        }

    def signalled(self) -> list[tuple[str, list[str]]]:
        """The interfaces and properties of the PropertiesChanged signals, in systemd's order."""
        times = [f"{name}Timestamp" for name in _TIMES]
        return [
            (SERVICE, ["MainPID", "NRestarts", "Result", "ExecMainCode", "ExecMainStatus"]),
            (UNIT, ["ActiveState", "SubState", "ConditionResult", "ConditionTimestamp", "Job", *times]),
        ]


_TIMES = ("ActiveEnter", "ActiveExit", "InactiveEnter", "InactiveExit")
