"""The value that `status` returns, and what follows from it."""

from collections.abc import Mapping, Sequence

from msgspec import Struct

from agent.doctor.finding import Finding, Level, sort_for_reading
from agent.doctor.wire import HeadLine, Report
from agent.services.wire import Service


class Status(Struct, frozen=True):
    """The report of one head, and the services of all heads."""

    report: Report
    now: float
    """A Unix time."""
    services: Mapping[str, Sequence[Service] | None] = {}
    """By uid, in the order of the grid's columns, with None for a head that did not answer."""
    troubled: Sequence[str] = ()
    """The other heads on which a service needs attention."""

    @property
    def heads(self) -> Sequence[HeadLine]:
        """The heads of the cluster. Empty if they are not known."""
        return self.report.heads or ()

    @property
    def names(self) -> dict[str, str]:
        """The names of the heads, by uid."""
        return {member.uid: member.name for member in self.heads}

    @property
    def problems(self) -> list[Finding]:
        """The findings to act on, the worst first."""
        return [finding for finding in self._list_not_ok() if not finding.ignored]

    @property
    def ignored(self) -> list[Finding]:
        """The findings that would be problems if they were not ignored."""
        return [finding for finding in self._list_not_ok() if finding.ignored]

    @property
    def no_services_reason(self) -> str | None:
        """Why the agent has no services, if that is no fault: it runs with --dev, and without systemd."""
        if self.report.services:
            return None
        for finding in self.report.findings:
            if finding.check == "services" and finding.level is Level.OK:
                return finding.detail
        return None

    def _list_not_ok(self) -> list[Finding]:
        return [finding for finding in sort_for_reading(self.report.findings) if finding.level is not Level.OK]
