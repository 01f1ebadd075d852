"""Findings that an operator ignores. They are shown, but not counted until they get worse or come back."""

from __future__ import annotations

import dataclasses
import hashlib
from collections.abc import Callable, Collection, Mapping, Sequence

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from agent.base.errors import Unavailable
from agent.base.state_file import PersistentState, read_or_empty
from agent.doctor.finding import Finding, Level

_ID_LENGTH = 6
"""Hexadecimal digits of an ID."""

FormerId = Callable[[Finding], str]
"""Returns the ID that a finding had in earlier releases."""


def compute_id(finding: Finding) -> str:
    """Return the ID of a finding. Findings that differ only in their items have the same one."""
    text = f"{finding.check}\n{finding.subject}\n{finding.cause}"
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()[:_ID_LENGTH]


class IgnoredFinding(Struct, frozen=True):
    """A finding as it was when an operator ignored it."""

    level: Level
    check: str
    subject: str
    source: str
    """The name of the `DoctorCheck` that returned it."""
    items: frozenset[str] | None = None
    """None if an earlier release has stored the entry, under a former ID."""
    former_ids: frozenset[str] = frozenset()

    def covers(self, finding: Finding) -> bool:
        """Return whether a finding with this ID is no worse, and about nothing new."""
        return finding.level.severity <= self.level.severity and set(finding.items) <= (self.items or set())


def add_ignored(
    ignored: Mapping[str, IgnoredFinding], finding: Finding, source: str, former_id: str | None
) -> dict[str, IgnoredFinding]:
    """Return the entries with one that covers `finding`, and all that its ID covered before."""
    finding_id, level = compute_id(finding), finding.level
    items, former_ids = frozenset(finding.items), frozenset([former_id] if former_id else [])
    if before := ignored.get(finding_id):
        level = max(level, before.level, key=lambda one: one.severity)
        items, former_ids = items.union(before.items or ()), former_ids | before.former_ids
    return {**ignored, finding_id: IgnoredFinding(level, finding.check, finding.subject, source, items, former_ids)}


def adopt_former(
    ignored: Mapping[str, IgnoredFinding], found: Sequence[Finding], former_id: FormerId
) -> dict[str, IgnoredFinding]:
    """Move the entries of earlier releases to the IDs of their findings, with the present items."""
    adopted = dict(ignored)
    for finding in found:
        if finding.id and (before := ignored.get(former := former_id(finding))) and before.items is None:
            adopted.pop(former, None)
            if finding.level.severity <= before.level.severity:
                adopted = add_ignored(adopted, dataclasses.replace(finding, level=before.level), before.source, former)
    return adopted


def filter_ignored(
    ignored: Mapping[str, IgnoredFinding],
    found: Sequence[Finding],
    incomplete: Collection[str],
    unknown: Collection[tuple[str, str]] = (),
) -> dict[str, IgnoredFinding]:
    """Return the entries that remain after a run of all checks, by ID.

    A finding counts again if it is worse than before, has a new item, or if its subject was without problems in
    between. An item that is gone is forgotten. An entry stays as it is if its check is `incomplete`, or if its check
    and its subject are in `unknown`.
    """
    problems = {(finding.check, finding.subject) for finding in found if finding.level is not Level.OK}
    remaining = {}
    for finding_id, before in ignored.items():
        if before.source in incomplete or (before.source, before.subject) in unknown:
            remaining[finding_id] = before
            continue
        present = [finding for finding in found if finding.id == finding_id]
        covered = [finding for finding in present if before.covers(finding)]
        is_worse = any(finding.level.severity > before.level.severity for finding in present)
        if is_worse or (present and not covered):
            continue
        if (before.check, before.subject) in problems:
            items = frozenset(item for finding in covered for item in finding.items)
            remaining[finding_id] = before if before.items is None else replace(before, items=items)
    return remaining


class IgnoredFindings:
    """The ignored findings of this head, by ID. They are on its disk, so they do not need the database."""

    def __init__(self, state: PersistentState) -> None:
        self._state = state
        self._ignored: dict[str, IgnoredFinding] | None = None
        self._is_saved = True

    async def load(self) -> dict[str, IgnoredFinding]:
        """Return the ignored findings. If the file cannot be read, none is ignored."""
        if self._ignored is None:
            self._ignored = {}
            self._ignored = await read_or_empty(self._state, dict[str, IgnoredFinding])
        return self._ignored

    def covers(self, finding: Finding) -> bool:
        """Return whether a finding is ignored. Before `load`, none is."""
        entry = (self._ignored or {}).get(finding.id or "")
        return entry is not None and entry.covers(finding)

    async def save(self, ignored: dict[str, IgnoredFinding]) -> None:
        """Replace the ignored findings. Raises Unavailable, and changes nothing, if the disk fails."""
        if ignored != await self.load() or not self._is_saved:
            await self._state.write(msgspec.to_builtins(ignored, order="deterministic"))
            self._ignored, self._is_saved = ignored, True

    async def update(
        self,
        found: Sequence[Finding],
        incomplete: Collection[str],
        unknown: Collection[tuple[str, str]],
        former_id: FormerId | None,
    ) -> None:
        """Apply the result of a run of all checks."""
        ignored = await self.load()
        if former_id:
            ignored = adopt_former(ignored, found, former_id)
        remaining = filter_ignored(ignored, found, incomplete, unknown)
        try:
            await self.save(remaining)
        except Unavailable:  # The next run tries again.
            self._ignored, self._is_saved = remaining, False
