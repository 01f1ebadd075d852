"""The values that the subcommands of `services` return, and that their views render."""

from collections.abc import Mapping, Sequence

from msgspec import Struct, field

from agent.base.text.advice import Message
from agent.ctl.client.service_decoding import ReceivedRow
from agent.ctl.commands.services.selection import HeadServices
from agent.ctl.commands.shared.journal_entries import JournalEntry
from agent.services.wire import ActionResult, ActionStatus, ServiceDetails, ServiceResult


class ServiceStatus(Struct, frozen=True):
    """A service, and the end of its journal."""

    details: ServiceDetails
    entries: Sequence[JournalEntry] = ()
    journal_failure: Message | None = None
    """Why the journal cannot be read."""


class ServiceEvent(Struct, frozen=True):
    """The services that one event of `watch` is about, and the Unix time of its arrival."""

    received_at: float
    rows: Sequence[ReceivedRow]


class ActionReport(Struct, frozen=True):
    """What an action such as `start` has done."""

    action: str
    services: Sequence[ServiceResult]
    ended: Sequence[str]
    """The services that ended soon after systemd had reported success."""
    errors: Mapping[str, Sequence[str]] = {}
    """The errors that the other services have logged meanwhile."""
    before: HeadServices = field(default_factory=HeadServices)
    """The services as a restart on all heads has found them."""

    @property
    def steps(self) -> list[tuple[ServiceResult, ActionResult]]:
        """Each action with its service. With --now, a service has two."""
        return [(service, step) for service in self.services for step in service.actions]

    @property
    def selected_results(self) -> set[ActionStatus]:
        """The results of the actions, without those of the services that are left out."""
        return {step.result for service, step in self.steps if not service.left_out}

    @property
    def has_selected_nothing(self) -> bool:
        """Whether the patterns leave out every service, on a head that is no standby."""
        return not self.selected_results and not self.before.standbys
