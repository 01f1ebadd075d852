"""The requests and answers of the routes of services. cw-headctl imports this module."""

from enum import StrEnum
from typing import TypedDict

from msgspec import Struct

from agent.base.api.endpoint import Endpoint
from agent.base.api.wire import Changed, OpenEnum
from agent.base.text.advice import AdviceStep, Command, Message
from agent.doctor.finding import Level


class ServiceState(OpenEnum):
    """The states of a service. docs/reference/services.md explains each."""

    READY = "ready"
    STARTING = "starting"
    UNCHECKED = "unchecked"
    UNHEALTHY = "unhealthy"
    NO_PROCESS = "no-process"
    CRASHING = "crashing"
    FAILED = "failed"
    IDLE = "idle"
    FINISHED = "finished"
    SKIPPED = "skipped"
    STOPPING = "stopping"
    STOPPED = "stopped"
    MASKED = "masked"
    BROKEN = "broken"
    NOT_INSTALLED = "not-installed"
    UNKNOWN = "unknown"


class ServiceAction(StrEnum):
    """The actions of a request, as in the API reference of the platform."""

    START = "start"
    STOP = "stop"
    RESTART = "restart"
    ENABLE = "enable"
    DISABLE = "disable"
    RELOAD = "reload"


class Service(Struct, frozen=True):
    """One row of GET /head/services. `since` is RFC 3339 UTC, `pid` is null if no process runs."""

    name: str
    status: str
    unit: str
    description: str
    load_state: str
    active_state: str
    sub_state: str
    enabled: str
    since: str | None
    pid: int | None
    restarts: int
    result: str
    type: str
    """The unit's Type= (simple, notify, oneshot, ...), empty if the unit is not loaded."""
    starting: bool
    """systemd has a queued start job."""
    should_run: bool
    """It is a fault if the service does not run: it is enabled, and is neither a finished one-shot nor waiting."""
    state: ServiceState
    reason: str
    """Why it has this state, or its worst problem."""
    level: Level
    """The level of its worst problem."""
    command: str | None
    """The next command for root on that head. Null without a problem."""
    expected: bool
    """It counts among the services that should be `ready` or `idle`."""
    possible_actions: tuple[str, ...]
    """Which of start, restart and stop the agent would accept now, and would have an effect."""
    reason_steps: tuple[AdviceStep, ...] = ()
    command_steps: tuple[AdviceStep, ...] = ()

    @property
    def explanation(self) -> Message:
        """`reason` with its values."""
        return Message.from_steps(self.reason_steps, self.reason)

    @property
    def next_command(self) -> Command | None:
        """`command` as words."""
        return next(iter(Message.from_steps(self.command_steps, self.command or "").commands), None)


class ServicesMeta(TypedDict, total=False):
    """`shutting_down` is true while the machine shuts down or reboots. Only another head's agent gets it."""

    shutting_down: bool


class ActionStatus(OpenEnum):
    """The result of an action."""

    DONE = "done"
    FAILED = "failed"
    TIMEOUT = "timeout"
    SKIPPED = "skipped"
    UNSUPPORTED = "unsupported"

    @property
    def is_failure(self) -> bool:
        """True if it makes the whole request fail."""
        return self not in (ActionStatus.DONE, ActionStatus.SKIPPED)


class ActionResult(Struct, frozen=True):
    """The result of one action on one unit. `took` is in seconds."""

    action: ServiceAction
    result: ActionStatus
    detail: str | None
    took: float
    changed: bool = False
    """False if all is as before, as after a start of a running service."""
    journal: tuple[str, ...] = ()
    """If the program failed: its last lines, without secrets."""
    detail_steps: tuple[AdviceStep, ...] = ()
    affected: tuple[str, ...] = ()
    """The other services on which the result depends, because systemd has passed the action on to them."""
    journal_lacks_cause: bool = False
    """The program has failed by itself, and none of its lines looks like the reason."""
    began: str | None = None
    """When the action began, in RFC 3339 with microseconds. Null if it was not tried."""
    survivors: tuple[int, ...] = ()
    """The PIDs that have outlived a restart, also in the services to which systemd has passed it on."""

    @property
    def explanation(self) -> Message:
        """`detail` with its values."""
        return Message.from_steps(self.detail_steps, self.detail or "")


class ServiceResult(Struct, frozen=True):
    """The results of all actions on one service, and its status after them."""

    name: str
    status: str
    actions: list[ActionResult]
    changed: bool = False
    """One of the actions changed something."""
    left_out: bool = False
    """A pattern matches the service, but does not select it. That is no fault. cw-headctl sets it for a standby."""
    state: ServiceState = ServiceState.STOPPED
    reason: str = ""
    command: str | None = None
    reason_steps: tuple[AdviceStep, ...] = ()
    command_steps: tuple[AdviceStep, ...] = ()
    """The fields from `state` on are as in GET /head/services."""


class ServicesRequest(Struct):
    """`status` is a comma-separated list of actions. `services` are names, aliases or shell patterns."""

    status: str
    services: list[str]


class PauseRequest(Struct, forbid_unknown_fields=True):
    """`duration` is seconds, or text such as "2h". An empty list of services means all."""

    duration: str | int | float
    services: list[str] = []


class ResumeRequest(Struct, forbid_unknown_fields=True):
    """An empty list of services means all."""

    services: list[str] = []


class ServiceDetails(Struct, frozen=True):
    """A service with the reasons for its state."""

    service: Service
    exit: str | None
    """How its main process ended last."""
    decision: str | None
    """Why the agent does not restart it, or not yet; null if there is no reason to restart it."""
    next_restart: float | None
    """Seconds until the agent restarts it."""
    paused: str | None
    """Why its restarts are paused, and until when."""
    triggers: tuple[str, ...]
    """Active sockets, timers and paths that start it."""
    conflicts: tuple[str, ...]
    """Active units that its start would stop."""
    missing: tuple[str, ...]
    """Required units that failed or are not up yet."""
    attempted: bool
    """True if systemd has tried to start it since the boot."""
    conditions: tuple[str, ...]
    """Conditions that failed at its last start."""
    stale: bool
    """Its unit files changed on disk after systemd loaded them."""
    journal: tuple[str, ...]
    """If its program has failed: the last lines. Empty for a caller who is known only by its address."""
    decision_steps: tuple[AdviceStep, ...] = ()
    paused_steps: tuple[AdviceStep, ...] = ()
    cause: str | None = None
    """Why it has failed, as the journal and the result of an action say it."""
    journal_lacks_cause: bool = False
    """The program has failed by itself, and none of its lines looks like the reason."""
    errors: tuple[str, ...] | None = None
    """The errors that it has logged since ?errors_since. Null without that, or if the journal was not read."""
    wanted: bool = False
    """An active unit, such as a target, wants or requires it."""


class CheckAttempt(Struct, frozen=True):
    """One attempt of a health check."""

    has_check: bool
    error: str | None
    """Null if the service answered, or has no check."""


CHECK_SERVICE = Endpoint("POST", "/head/service/{name}/check", CheckAttempt)
READ_JOURNAL = Endpoint("GET", "/head/services/journal")
LIST_SERVICES = Endpoint("GET", "/head/services", list[Service], meta=ServicesMeta)
FOLLOW_SERVICES = Endpoint("GET", "/head/services/events")
CHANGE_SERVICES = Endpoint("POST", "/head/services", list[ServiceResult], body=ServicesRequest)
SHOW_SERVICE = Endpoint("GET", "/head/service/{name}", ServiceDetails)
PAUSE_RESTARTS = Endpoint("POST", "/head/services/pause", dict[str, str], body=PauseRequest, meta=Changed)
RESUME_RESTARTS = Endpoint("POST", "/head/services/resume", dict[str, str], body=ResumeRequest, meta=Changed)
