"""Findings that an operator ignores. They are shown, but not counted until they get worse or come back."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

import msgspec
from msgspec import Struct

from agent.base.errors import Unavailable
from agent.base.persistent_state import PersistentState
from agent.doctor.finding import Finding, Level, worst_level

_ID_LENGTH = 6
"""Hexadecimal digits of an ID."""
_EXTRA_DETAIL = re.compile(r" ?\([^)]*\)|[:;].*", re.DOTALL)
"""Text in parentheses, and after the first colon or semicolon. It does not identify the problem."""
_AMOUNT = re.compile(r"\d[\w.%]*( [\w%]+)?")
"""A number and its unit."""


def compute_id(finding: Finding) -> str:
    """Return the ID of a finding. It does not depend on the numbers in the detail."""
    problem = _AMOUNT.sub("#", _EXTRA_DETAIL.sub("", finding.detail))
    return hashlib.sha256("\n".join((finding.check, finding.subject, problem)).encode()).hexdigest()[:_ID_LENGTH]


class IgnoredFinding(Struct, frozen=True):
    """A finding as it was when an operator ignored it."""

    level: Level
    check: str
    subject: str
    source: str
    """The name of the `DoctorCheck` that returned it."""


def filter_ignored(
    ignored: Mapping[str, IgnoredFinding], found: Sequence[Finding], incomplete: Collection[str]
) -> dict[str, IgnoredFinding]:
    """Return the findings that remain ignored after a run of all checks, by ID.

    A finding counts again if it is worse than before, or if its subject was without problems in between. A check that
    is `incomplete` does not show that.
    """
    found_by_id: dict[str | None, list[Finding]] = {}
    for finding in found:
        found_by_id.setdefault(finding.id, []).append(finding)
    problems = {(finding.check, finding.subject) for finding in found if finding.level is not Level.OK}

    def remains(finding_id: str, before: IgnoredFinding) -> bool:
        if finding_id in found_by_id:
            return worst_level(found_by_id[finding_id]).severity <= before.level.severity
        return before.source in incomplete or (before.check, before.subject) in problems

    return {finding_id: before for finding_id, before in ignored.items() if remains(finding_id, before)}


class IgnoredFindings:
    """The ignored findings of this head, by ID. They are on its disk, so they do not need the database."""

    def __init__(self, state: PersistentState) -> None:
        self._state = state
        self._ignored: dict[str, IgnoredFinding] | None = None

    async def load(self) -> dict[str, IgnoredFinding]:
        """Return the ignored findings. If the file cannot be read, none is ignored."""
        if self._ignored is None:
            self._ignored = {}
            with suppress(Unavailable, msgspec.ValidationError):
                self._ignored = msgspec.convert(await self._state.read() or {}, dict[str, IgnoredFinding])
        return self._ignored

    async def save(self, ignored: dict[str, IgnoredFinding]) -> None:
        """Replace the ignored findings. Raises Unavailable, and changes nothing, if the disk fails."""
        if ignored != await self.load():
            await self._state.write(msgspec.to_builtins(ignored))
            self._ignored = ignored

    async def update(self, found: Sequence[Finding], incomplete: Collection[str]) -> Collection[str]:
        """Apply `filter_ignored` after a run of all checks. Returns the IDs that remain ignored."""
        remaining = filter_ignored(await self.load(), found, incomplete)
        with suppress(Unavailable):  # The next run tries again.
            await self.save(remaining)
        return remaining
