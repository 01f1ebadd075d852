"""The plan and the outcome of a rolling restart, for each head."""

from collections.abc import Sequence
from enum import StrEnum

from msgspec import Struct, field

from agent.base.text.advice import Text
from agent.ctl.client.connection import AgentEndpoint
from agent.ctl.commands.services.selection import HeadServices
from agent.ctl.commands.services.standbys import find_unrestarted
from agent.services.wire import ServiceResult


class SkipReason(StrEnum):
    """Why the plan leaves a head out."""

    WITNESS = "it is a witness"
    MAINTENANCE = "it is in maintenance"
    NO_AGENT = "it has no agent"
    NO_SERVICE = "it has no such service"


class HeadPlan(Struct, frozen=True):
    """What a rolling restart is going to do on one head."""

    uid: str
    label: str
    agent: AgentEndpoint
    services: HeadServices
    skip_reason: SkipReason | None

    @property
    def needs_attention(self) -> bool:
        """Whether it is skipped, although it may run the services."""
        return self.skip_reason in (SkipReason.MAINTENANCE, SkipReason.NO_AGENT)


class RollingPlan(Struct, frozen=True):
    """All heads in the order of their restarts."""

    heads: Sequence[HeadPlan]
    had_quorum: bool
    """The database had a quorum before the first restart."""


class RestartState(StrEnum):
    """How far a head has come."""

    UNTOUCHED = "untouched"
    SKIPPED = "skipped"
    READY = "ready"
    FAILED = "failed"


class HeadRestart(Struct):
    """The progress of one head. A head that is ready can still fail while later heads restart."""

    plan: HeadPlan
    state: RestartState = RestartState.UNTOUCHED
    detail: Text = ""
    services: HeadServices = field(default_factory=HeadServices)
    """The services at its turn."""
    results: Sequence[ServiceResult] = ()
    raw_results: Sequence[object] = ()
    """The data of POST /head/services, for --json."""
    changed: bool = False
    failed_service: str | None = None
    journal: Sequence[str] = ()
    """The last lines of that service."""
    journal_lacks_cause: bool = False
    errors: dict[str, tuple[str, ...]] = {}
    """The errors that services have logged, although they became ready."""

    def fail(
        self, detail: Text, service: str | None = None, journal: Sequence[str] = (), *, lacks_cause: bool = False
    ) -> None:
        """Record a failure, with the service that caused it if that is known."""
        self.state = RestartState.FAILED
        self.detail = detail
        self.failed_service = service
        self.journal = journal
        self.journal_lacks_cause = lacks_cause


class RollingRestart(Struct, frozen=True):
    """The progress of all heads, in the order of the plan."""

    heads: Sequence[HeadRestart]

    def select(self, state: RestartState) -> list[HeadRestart]:
        """Return the heads in this state."""
        return [head for head in self.heads if head.state is state]

    @property
    def first_failed(self) -> HeadRestart | None:
        """The head because of which the restart stops."""
        return next(iter(self.select(RestartState.FAILED)), None)

    @property
    def unrestarted(self) -> list[str]:
        """The names and patterns that mean a standby, and that no head has restarted."""
        return find_unrestarted((head.services, head.results) for head in self.heads)
