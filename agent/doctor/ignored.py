"""Findings that an operator ignores. They are shown, but not counted until they get worse or come back."""

import dataclasses
import hashlib
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from agent.base.errors import NotFound, Unavailable
from agent.base.state_file import PersistentState, read_or_empty
from agent.base.text.advice import Message, ctl
from agent.doctor.finding import Finding, Level

_ID_LENGTH = 6
"""Hexadecimal digits of an ID."""

FormerId = Callable[[Finding], str]
"""Returns the ID under which a stored entry without `items` has a finding: a hash of its sentence."""


def compute_id(finding: Finding) -> str:
    """Return the ID of a finding. Findings that differ only in their items have the same one."""
    text = f"{finding.check}\n{finding.subject}\n{finding.cause}"
    return hashlib.sha256(text.encode(errors="backslashreplace")).hexdigest()[:_ID_LENGTH]


def with_id(finding: Finding) -> Finding:
    """Return a warning or a failure with its ID. A finding that is OK has none."""
    return finding if finding.level is Level.OK else dataclasses.replace(finding, id=compute_id(finding))


class SourcedFinding(NamedTuple):
    """A finding that has an ID, with all its items, and before any merge."""

    source: str
    """The name of the `DoctorCheck` that returned it."""
    finding: Finding


class IgnoredFinding(Struct, frozen=True):
    """A finding as it was when an operator ignored it."""

    level: Level
    check: str
    subject: str
    source: str
    """The name of the `DoctorCheck` that returned it."""
    items: frozenset[str] | None = None
    """None if the entry is stored under a `FormerId`."""

    def covers(self, finding: Finding) -> bool:
        """Return whether a finding with this ID is no worse, and about nothing new."""
        return finding.level.severity <= self.level.severity and set(finding.items) <= (self.items or set())


def add_ignored(ignored: Mapping[str, IgnoredFinding], finding: Finding, source: str) -> dict[str, IgnoredFinding]:
    """Return the entries with one that covers `finding`, and all that its ID covered before."""
    finding_id = compute_id(finding)
    level = finding.level
    items = frozenset(finding.items)
    if before := ignored.get(finding_id):
        level = max(level, before.level, key=lambda one: one.severity)
        items = items.union(before.items or ())
    return {**ignored, finding_id: IgnoredFinding(level, finding.check, finding.subject, source, items)}


def adopt_former(
    ignored: Mapping[str, IgnoredFinding], found: Sequence[Finding], former_id: FormerId
) -> dict[str, IgnoredFinding]:
    """Move the entries that are stored under a `FormerId` to the IDs of their findings, with the present items."""
    adopted = dict(ignored)
    for finding in found:
        if finding.id and (before := ignored.get(former := former_id(finding))) and before.items is None:
            adopted.pop(former, None)
            if finding.level.severity <= before.level.severity:
                adopted = add_ignored(adopted, dataclasses.replace(finding, level=before.level), before.source)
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

    def __init__(self, state: PersistentState, former_id: FormerId | None = None) -> None:
        self._state = state
        self._former_id = former_id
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

    async def add(self, finding_id: str, problems: Sequence[SourcedFinding], reported: Sequence[Finding]) -> Finding:
        """Ignore all `problems` with an ID. Returns the finding that stands for them among the `reported` ones.

        Raises NotFound, or Unavailable if the disk fails.
        """
        ignored = await self.load()
        named = [problem for problem in problems if problem.finding.id == finding_id]
        shown = [finding for finding in reported if finding.id == finding_id]
        if not named or not shown:
            reason = Message(t"there is no finding with the ID {finding_id[:20]}. Run: {ctl('status')}")
            raise NotFound(reason, code="no-such-finding")
        for source, finding in named:
            ignored = add_ignored(ignored, finding, source)
        await self._save(ignored)
        details = {problem.finding.detail for problem in named}
        unmerged = [finding for finding in shown if finding.detail in details]
        return unmerged[0] if unmerged else shown[0]

    async def remove(self, finding_id: str) -> None:
        """Count the findings with an ID again. Raises NotFound, or Unavailable if the disk fails."""
        ignored = await self.load()
        if finding_id not in ignored:
            reason = Message(t"no finding with the ID {finding_id[:20]} is ignored. Run: {ctl('status')}")
            raise NotFound(reason, code="not-ignored")
        await self._save({key: entry for key, entry in ignored.items() if key != finding_id})

    async def _save(self, ignored: dict[str, IgnoredFinding]) -> None:
        """Replace the ignored findings. Raises Unavailable, and changes nothing, if the disk fails."""
        if ignored != await self.load() or not self._is_saved:
            await self._state.write(msgspec.to_builtins(ignored, order="deterministic"))
            self._ignored, self._is_saved = ignored, True

    async def update(
        self,
        found: Sequence[Finding],
        incomplete: Collection[str],
        unknown: Collection[tuple[str, str]],
    ) -> None:
        """Apply the result of a run of all checks.

        `found` are its findings before the merge, so that one stays ignored while a lost quorum hides it.
        """
        ignored = await self.load()
        if self._former_id:
            ignored = adopt_former(ignored, found, self._former_id)
        remaining = filter_ignored(ignored, found, incomplete, unknown)
        try:
            await self._save(remaining)
        except Unavailable:  # The next run tries again.
            self._ignored, self._is_saved = remaining, False
