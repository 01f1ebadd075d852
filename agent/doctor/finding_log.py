"""Writes the findings to the journal: when one begins, when it changes, and when it ends."""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

import msgspec
import structlog
from msgspec import Struct

from agent.base.state_file import PersistentState, StateSaver, read_or_empty
from agent.base.text.advice import Message, Part, Worded
from agent.doctor.finding import CAUSES_OF_TIMEOUTS, THIS_HEAD, Finding, Level
from agent.doctor.first_step import cut_after_first_step
from agent.log.head_names import HEAD_NAMES

log = structlog.get_logger()

STATE_FILE = "logged-findings.json"
CONFIRMATION_TIME = 30.0
"""Seconds that a finding must last before it is logged. Those of a join or a restart pass within ten."""
_SETTLING_TIME = 60.0
"""Seconds after the first run in which no finding of an earlier process ends. Its check may not have noticed it yet."""
_MAX_WAIT = 300.0
"""Seconds after which a finding is forgotten that no run could confirm or disprove."""
_PLAIN_CHECKS = ("disk", "heads", "services")
"""The checks whose findings are clear without the name of the check."""


@dataclass(frozen=True, slots=True)
class CheckRun:
    """What one run of all checks has found."""

    reported: Sequence[Finding]
    """The findings of the report, with all their items."""
    sources: Mapping[str, str]
    """The name of the check that has found each problem, by ID. It also has those that the report leaves out."""
    incomplete: Collection[str] = ()
    """The checks that could not examine everything."""
    unknown: Collection[tuple[str, str]] = ()
    """The other checks with each subject that they could not examine."""

    def disproves(self, finding_id: str, source: str, subject: str) -> bool:
        """Return whether this run has looked for a finding, and not found it."""
        return (
            finding_id not in self.sources and source not in self.incomplete and (source, subject) not in self.unknown
        )


class LoggedFinding(Struct, frozen=True):
    """A finding whose end the journal lacks. These are saved, because a restart of the agent is often the remedy."""

    source: str
    check: str
    subject: str
    cause: str
    detail: str


class _State(NamedTuple):
    """All findings with one ID."""

    level: Level
    is_expected: bool
    """An operator ignores it, or it is about a head whose absence is planned."""
    items: frozenset[str]
    has_advice: bool

    def is_news_after(self, logged: _State) -> bool:
        """Return whether a reader needs another line."""
        if self.level is not logged.level or (self.has_advice and not logged.has_advice):
            return True
        return (logged.is_expected and not self.is_expected) or not self.items <= logged.items


class _Unconfirmed(NamedTuple):
    since: float
    source: str
    subject: str


class FindingLog:
    """Compares each run of the checks with what the journal has. Times are monotonic seconds."""

    def __init__(self, file: PersistentState, is_absence_planned: Callable[[str], bool]) -> None:
        """`is_absence_planned` takes the uid of a head."""
        self._file = file
        self._is_absence_planned = is_absence_planned
        self._open: dict[str, LoggedFinding] = {}
        self._saver = StateSaver("findings", file, lambda: msgspec.to_builtins(self._open))
        self._states: dict[str, _State] = {}
        """What this process has logged. It repeats the findings of an earlier one: a reboot may erase the journal."""
        self._unconfirmed: dict[str, _Unconfirmed] = {}
        self._first_run: float | None = None

    @property
    def awaits_confirmation(self) -> bool:
        """Whether a run in CONFIRMATION_TIME may log a finding."""
        return bool(self._unconfirmed)

    async def load(self) -> None:
        """Read the findings that an earlier process has left open."""
        saved = await read_or_empty(self._file, dict[str, LoggedFinding])
        self._saver.saved = msgspec.to_builtins(saved)
        self._open = saved | self._open

    async def save(self) -> None:
        """Save the open findings. If the disk fails, the next call tries again."""
        await self._saver.save()

    def record(self, run: CheckRun, now: float) -> None:
        """Log the findings that a run confirms, and the ends that it proves."""
        if self._first_run is None:
            self._first_run = now
        self._log_ends(run, is_settled=now - self._first_run >= _SETTLING_TIME)
        by_id: dict[str, list[Finding]] = {}
        for finding in run.reported:
            if finding.id is not None and finding.cause not in CAUSES_OF_TIMEOUTS:  # Those come through `raise_now`.
                by_id.setdefault(finding.id, []).append(finding)
        # A run without a result neither confirms a finding nor ends its wait.
        self._unconfirmed = {
            finding_id: one
            for finding_id, one in self._unconfirmed.items()
            if finding_id in by_id or now - one.since < _MAX_WAIT
            if not run.disproves(finding_id, one.source, one.subject)
        }
        for finding_id, findings in by_id.items():
            self._log_if_confirmed(finding_id, findings, run.sources[finding_id], now)

    def raise_now(self, finding: Finding) -> None:
        """Log a finding without a confirmation, unless it is open. It ends like any other."""
        if finding.id is not None and finding.id not in self._states:
            self._log(finding.id, [finding], finding.check)

    def _log_ends(self, run: CheckRun, *, is_settled: bool) -> None:
        for finding_id, logged in list(self._open.items()):
            if (is_settled or finding_id in self._states) and run.disproves(finding_id, logged.source, logged.subject):
                del self._open[finding_id]
                self._states.pop(finding_id, None)
                # The figures after the colon are no longer true.
                was = Worded(Message.of(logged.detail.partition(": ")[0]), logged.detail)
                log.info("Finding cleared", check=logged.check, was=was, **_identify(finding_id, logged))

    def _log_if_confirmed(self, finding_id: str, findings: Sequence[Finding], source: str, now: float) -> None:
        """`findings` have this ID, and the worst is first."""
        worst = findings[0]
        state = self._summarize(findings)
        before = self._states.get(finding_id)
        if before is not None and not state.is_news_after(before):
            self._states[finding_id] = state._replace(has_advice=before.has_advice)
            self._unconfirmed.pop(finding_id, None)
            return
        waiting = self._unconfirmed.setdefault(finding_id, _Unconfirmed(now, source, worst.subject))
        if now - waiting.since < CONFIRMATION_TIME:
            return
        del self._unconfirmed[finding_id]
        self._log(finding_id, findings, source)

    def _summarize(self, findings: Sequence[Finding]) -> _State:
        items = frozenset(item for finding in findings for item in finding.items)
        return _State(findings[0].level, all(map(self._is_expected, findings)), items, bool(findings[0].todo))

    def _log(self, finding_id: str, findings: Sequence[Finding], source: str) -> None:
        worst = findings[0]
        is_new = finding_id not in self._states
        state = self._summarize(findings)
        self._states[finding_id] = state
        logged = LoggedFinding(source, worst.check, worst.subject, worst.cause or "", _with_names(worst.description))
        self._open[finding_id] = logged
        for finding in findings:
            _log_finding(finding, _identify(finding_id, logged), is_new=is_new, is_expected=state.is_expected)

    def _is_expected(self, finding: Finding) -> bool:
        heads = _find_heads([finding.subject, *finding.items], finding.description)
        return finding.ignored or (bool(heads) and all(map(self._is_absence_planned, heads)))


def _log_finding(finding: Finding, identity: Mapping[str, Any], *, is_new: bool, is_expected: bool) -> None:
    facts = {
        "head_name": HEAD_NAMES.by_uid.get(finding.subject),
        "check": finding.check,
        "severity": str(finding.level),
        "detail": Worded(finding.description, _with_names(finding.description)),
        "todo": Worded(cut_after_first_step(finding.advice), _with_names(finding.advice)) or None,
        "last_lines": finding.journal or None,
        "items": sorted(finding.items) or None,
        "ignored": finding.ignored or None,
    }
    if is_expected:
        log.info("Finding raised" if is_new else "Finding changed", **facts, **identity)
    elif finding.level is Level.WARNING:
        log.warning("Finding raised" if is_new else "Finding changed", **facts, **identity)
    else:
        log.error("Finding raised" if is_new else "Finding changed", **facts, **identity)


def _identify(finding_id: str, logged: LoggedFinding) -> dict[str, Any]:
    """Return the facts that all lines of a finding have."""
    facts = {"subject": Worded(_describe_subject(logged), logged.subject), "cause": logged.cause, "finding": finding_id}
    if logged.subject in HEAD_NAMES.by_uid:
        facts["head_uid"] = logged.subject
    return facts


def _describe_subject(logged: LoggedFinding) -> Message:
    if logged.subject in (THIS_HEAD, logged.check):
        return Message.of(logged.check)
    if logged.check in _PLAIN_CHECKS:
        return Message.of(logged.subject)
    return Message(t"{logged.subject} ({logged.check})")


def _find_heads(words: Iterable[str], message: Message) -> set[str]:
    """Return the uids of the heads among some words and in a message."""
    values = [part.value for part in message.parts if isinstance(part, Part) and part.kind == "head"]
    return {uid for uid in (*words, *values) if uid is not None and uid in HEAD_NAMES.by_uid}


def _with_names(message: Message) -> str:
    """Return the plain text with the name of each head. Commands keep their uids."""
    words = []
    for part in message.parts:
        if isinstance(part, Part) and part.kind == "head" and (name := HEAD_NAMES.by_uid.get(part.value or "")):
            words.append(part.prefix + name)
        else:
            words.append(str(part))
    return "".join(words)
